import { invariant, plugin } from "@hostd/sdk";
import { createArticle, deleteArticle, favorite, fullArticle, getArticle, unfavorite, updateArticle } from "./articles";
import { addComment, commentsOn, deleteComment, listComments, oneComment } from "./comments";
import { feed, filtered, followed, listArticles, listTags, popularTags } from "./lists";
import { ownership } from "./ownership";
import { follow, getProfile, unfollow } from "./profiles";
import { articles, bodies, comments, favorites, follows, tags, users } from "./tables";
import { getAccount, logIn, signUp, updateAccount } from "./users";

const counted = invariant({
  help: "A tag knows its number of articles.",
  each: tags,
  run(view, { name, uses }) {
    const count = view.table(articles).index("by_tag").eq(name).count();
    if (count !== uses) throw new Error(`${count} articles have it, and it has counted ${uses}`);
  },
});

export default plugin({
  logins: true,
  tables: [users, follows, articles, bodies, tags, favorites, comments],
  queries: { fullArticle, filtered, followed, popularTags, commentsOn, oneComment },
  commands: {
    signUp, logIn, getAccount, updateAccount,
    getProfile, follow, unfollow,
    getArticle, createArticle, updateArticle, deleteArticle, favorite, unfavorite,
    listArticles, feed, listTags,
    listComments, addComment, deleteComment,
  },
  invariants: { counted },
  ownership,
});
