-- The rows that the command `fill` of bench/plugins/list makes. The benchmark replaces the words in braces.

CREATE TABLE users AS SELECT id, 'user ' || id AS name, 'Gardener in Zürich' AS bio FROM generate_series(0, 999) id;
CREATE TABLE articles AS
  SELECT id, 'Notes, part ' || id AS title, repeat('What grew this year. ', 8) AS summary, ARRAY['garden', 'soil'] AS tags,
    timestamptz '{created}' AS created, id % 1000 AS author
  FROM generate_series(0, {articles} - 1) id;
CREATE TABLE likes AS SELECT fan, id AS article FROM articles, generate_series(0, 2) fan ORDER BY id, fan;

ALTER TABLE users ADD PRIMARY KEY (id);
ALTER TABLE articles ADD PRIMARY KEY (id);
ALTER TABLE likes ADD PRIMARY KEY (article, fan);
