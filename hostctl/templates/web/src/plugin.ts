// The back end. app.toml says who may call each command.

import { plugin } from "@hostd/sdk";
import { changePassword, deleteAccount, logIn, logOut, me, signUp } from "./accounts";
import { mailed, sender, url } from "./mail";
import { ownership } from "./ownership";
import { addPost, deletePost, listPosts, newest } from "./posts";
import { forgotPassword, resetPassword } from "./resets";
import { posts, resets, users } from "./tables";

export default plugin({
  logins: true,
  tables: [users, resets, posts],
  queries: { newest },
  ownership,
  settings: [url, sender],
  handlers: [mailed],
  commands: {
    signUp,
    logIn,
    logOut,
    me,
    changePassword,
    deleteAccount,
    forgotPassword,
    resetPassword,
    posts: listPosts,
    addPost,
    deletePost,
  },
  // JavaScript is interpreted, so it needs more than the cluster's defaults.
  limits: { fuel_per_command: 5_000_000_000, memory_bytes_max: 256 * 2 ** 20 },
});
