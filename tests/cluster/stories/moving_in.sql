-- A sailing club's database, with the names and types that are hard to move.
CREATE TYPE "option" AS ENUM ('novice', 'A+', 'self', 'old "salt"');
CREATE DOMAIN fee AS numeric(8, 2) NOT NULL DEFAULT 12.5 CHECK (VALUE >= 0);
CREATE TABLE member (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    "type" "option" NOT NULL DEFAULT 'A+',
    "Full Name" varchar(40) NOT NULL DEFAULT 'n/a, it''s `new`',
    full_name text,
    "größe" real NOT NULL DEFAULT 2,
    "2nd_line_1" bigint NOT NULL DEFAULT -1,
    "constructor" bytea,
    card uuid NOT NULL UNIQUE DEFAULT '00000000-0000-0000-0000-000000000001',
    dues fee,
    sponsor smallint REFERENCES member ON DELETE SET NULL,
    joined date NOT NULL DEFAULT '2020-01-31',
    seen timestamptz NOT NULL DEFAULT '2020-01-31 12:00+01',
    is_active bool NOT NULL DEFAULT true,
    tags text[] NOT NULL DEFAULT '{}',
    grid numeric[],
    notes jsonb,
    boat char(5),
    address inet,
    leave interval
);
COMMENT ON COLUMN member.dues IS 'Per year. */';
CREATE INDEX ON member ("type", dues) INCLUDE (joined);
CREATE INDEX active ON member (joined) WHERE is_active;
CREATE UNIQUE INDEX ON member (lower("Full Name"), sponsor) WHERE "type" = 'A+' AND boat IS NULL AND dues = 12.5 AND sponsor = 1;
CREATE UNIQUE INDEX padded ON member (joined) WHERE boat = 'Ark';
CREATE TABLE "Berth" (number int, pier uuid, owner int NOT NULL REFERENCES member ON DELETE CASCADE, PRIMARY KEY (pier, number))
    PARTITION BY RANGE (number);
CREATE TABLE inner_berth PARTITION OF "Berth" FOR VALUES FROM (0) TO (10);
CREATE TABLE outer_berth PARTITION OF "Berth" DEFAULT;
CREATE TABLE visit (number int, pier uuid, at timestamp DEFAULT now(), paid money, FOREIGN KEY (number, pier) REFERENCES "Berth" (number, pier));
CREATE TABLE flag (id uuid PRIMARY KEY, area numeric(38, 18), place int GENERATED ALWAYS AS IDENTITY (INCREMENT 10) UNIQUE DEFERRABLE, owner int);
ALTER TABLE flag ADD FOREIGN KEY (owner) REFERENCES member NOT VALID;
CREATE VIEW sponsors AS SELECT sponsor FROM member;

INSERT INTO member DEFAULT VALUES;
INSERT INTO member VALUES (DEFAULT, 'old "salt"', E' \\N\t\n', '', 0.1, 9223372036854775807, '\x00ff', md5('')::uuid, 0.1, 1, '0001-01-01',
    '1880-01-01 00:00:00.000001Z', false, '{"a,b","NULL",""}', '{{1.125,NULL},{3,4}}', '{"n": 1.10}', 'Ark', '192.0.2.1');
SELECT setval('member_id_seq', 40);
INSERT INTO "Berth" VALUES (1, md5('')::uuid, 1), (11, md5('')::uuid, 2);
INSERT INTO visit SELECT 11, md5('')::uuid, '2024-07-01 12:00', 1000.1 FROM generate_series(1, 3);
