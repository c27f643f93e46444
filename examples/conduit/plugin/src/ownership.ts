// Whose row is it? Tests and the fuzzer report each call that breaks one of these checks. Everybody changes the counts of tags.

import { mayChange, maySee } from "@hostd/sdk";
import { viewer } from "./api";
import { articles, bodies, comments, favorites, follows, users } from "./tables";

export const ownership = [
  maySee(users, (view, { id }) => id === viewer(view), { publicFields: ["id", "username", "bio", "image"] }),
  mayChange(follows, (view, { follower }) => follower === viewer(view)),
  mayChange(articles, (view, { author }) => author === viewer(view)),
  mayChange(bodies, (view, { article }) => {
    const row = view.table(articles).get(article);
    return row !== undefined && row.author === viewer(view);
  }),
  mayChange(favorites, (view, { user }) => user === viewer(view)),
  mayChange(comments, (view, { author }) => author === viewer(view)),
];
