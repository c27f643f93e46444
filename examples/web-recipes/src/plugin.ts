// The template's plugin, with all three recipes.

import { plugin } from "@hostd/sdk";
import { changePassword, deleteAccount, logIn, logOut, me, signUp } from "./accounts";
import { confirm } from "./confirm";
import { github } from "./github";
import { mailed, sender, url } from "./mail";
import { ownership } from "./ownership";
import { addPost, deletePost, listPosts, newest } from "./posts";
import { forgotPassword, resetPassword } from "./resets";
import { posts, resets, users } from "./tables";
import { uploads } from "./uploads";

export default plugin({
  logins: true,
  tables: [users, resets, posts, ...confirm.tables, ...github.tables, ...uploads.tables],
  queries: { newest },
  ownership: [...ownership, ...confirm.ownership, ...github.ownership, ...uploads.ownership],
  settings: [url, sender, ...github.settings, ...uploads.settings],
  jobs: [...github.jobs, ...uploads.jobs],
  handlers: [mailed, ...github.handlers, ...uploads.handlers],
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
    ...confirm.commands,
    ...github.commands,
    ...uploads.commands,
  },
  // JavaScript is interpreted, so it needs more than the cluster's defaults.
  limits: { fuel_per_command: 5_000_000_000, memory_bytes_max: 256 * 2 ** 20 },
});
