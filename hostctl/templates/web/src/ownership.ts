// Whose row is it? These checks refuse nothing: tests, `hostd dev` and the fuzzer report each call that breaks one.

import { type View, mayChange, maySee } from "@hostd/sdk";
import { posts, resets, users } from "./tables";

const isCaller = (view: View, id: bigint) => view.user() === String(id);

export const ownership = [
  maySee(users, (view, user) => isCaller(view, user.id), { publicFields: ["id", "name"] }),
  mayChange(users, (view, user) => isCaller(view, user.id), { except: ["reset-password"] }),
  maySee(resets, (view, reset) => isCaller(view, reset.user)),
  mayChange(resets, (view, reset) => isCaller(view, reset.user), { except: ["forgot-password", "reset-password"] }),
  mayChange(posts, (view, post) => isCaller(view, post.author)),
];
