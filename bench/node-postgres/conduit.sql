-- The tables of examples/conduit, filled from the CSV files in a directory whose name the benchmark inserts.

CREATE TABLE users (id serial, username text NOT NULL, email text NOT NULL, password text NOT NULL, bio text, image text);
CREATE TABLE follows (follower int, author int);
CREATE TABLE articles (
  id serial, author int NOT NULL, slug text NOT NULL, title text NOT NULL, description text NOT NULL, tags text[] NOT NULL,
  created timestamptz(3) NOT NULL DEFAULT now(), updated timestamptz(3) NOT NULL DEFAULT now()
) WITH (fillfactor = 90);
CREATE TABLE bodies (article int, body text NOT NULL);
CREATE TABLE tags (name text COLLATE "C", uses int NOT NULL) WITH (fillfactor = 50);
CREATE TABLE favorites (fan int, article int);
CREATE TABLE comments (
  id serial, article int NOT NULL, author int NOT NULL, body text NOT NULL, created timestamptz(3) NOT NULL DEFAULT now()
);

COPY users FROM $${dir}/users.csv$$ (FORMAT csv, HEADER);
COPY follows FROM $${dir}/follows.csv$$ (FORMAT csv, HEADER);
COPY articles FROM $${dir}/articles.csv$$ (FORMAT csv, HEADER);
COPY bodies FROM $${dir}/bodies.csv$$ (FORMAT csv, HEADER);
COPY tags FROM $${dir}/tags.csv$$ (FORMAT csv, HEADER);
COPY favorites FROM $${dir}/favorites.csv$$ (FORMAT csv, HEADER);
COPY comments FROM $${dir}/comments.csv$$ (FORMAT csv, HEADER);
SELECT setval('articles_id_seq', max(id)) FROM articles;
SELECT setval('comments_id_seq', max(id)) FROM comments;

-- Unlike a GIN index of the array, this gives a tag's articles in order.
CREATE TABLE tagged AS SELECT unnest(tags) COLLATE "C" AS tag, id AS article FROM articles;

-- The writes keep these counts, so that no read counts rows. hostd has totals for them.
ALTER TABLE articles ADD fans int NOT NULL DEFAULT 0;
ALTER TABLE users ADD written int NOT NULL DEFAULT 0, ADD liked int NOT NULL DEFAULT 0, SET (fillfactor = 90);
UPDATE articles SET fans = count FROM (SELECT article, count(*) FROM favorites GROUP BY 1) counted WHERE id = article;
UPDATE users SET written = count FROM (SELECT author, count(*) FROM articles GROUP BY 1) counted WHERE id = author;
UPDATE users SET liked = count FROM (SELECT fan, count(*) FROM favorites GROUP BY 1) counted WHERE id = fan;
-- The number of all articles has 16 parts, so that new articles seldom wait for each other's commit.
CREATE TABLE article_counts AS SELECT id % 16 AS part, count(*)::int FROM articles GROUP BY 1;

ALTER TABLE users ADD PRIMARY KEY (id);
CREATE UNIQUE INDEX ON users (lower(username));
CREATE UNIQUE INDEX ON users (lower(email));
ALTER TABLE articles ADD PRIMARY KEY (id), ADD UNIQUE (slug), ADD FOREIGN KEY (author) REFERENCES users;
CREATE INDEX ON articles (author, id);
-- Removes the rows that the updates have left.
CLUSTER users USING users_pkey;
CLUSTER articles USING articles_pkey;
ALTER TABLE follows ADD PRIMARY KEY (follower, author),
  ADD FOREIGN KEY (follower) REFERENCES users ON DELETE CASCADE, ADD FOREIGN KEY (author) REFERENCES users ON DELETE CASCADE;
ALTER TABLE bodies ADD PRIMARY KEY (article), ADD FOREIGN KEY (article) REFERENCES articles ON DELETE CASCADE;
ALTER TABLE tags ADD PRIMARY KEY (name);
ALTER TABLE tagged ADD PRIMARY KEY (tag, article);
ALTER TABLE favorites ADD PRIMARY KEY (fan, article),
  ADD FOREIGN KEY (fan) REFERENCES users ON DELETE CASCADE, ADD FOREIGN KEY (article) REFERENCES articles ON DELETE CASCADE;
CREATE INDEX ON favorites (article);
ALTER TABLE comments ADD PRIMARY KEY (id),
  ADD FOREIGN KEY (article) REFERENCES articles ON DELETE CASCADE, ADD FOREIGN KEY (author) REFERENCES users ON DELETE CASCADE;
CREATE INDEX ON comments (article, id);
