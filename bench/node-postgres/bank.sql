-- plugins/recipes/bank, for PostgreSQL.

-- Free space in each page lets an update stay in it, without a new entry in the index.
CREATE TABLE accounts (name text PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0)) WITH (fillfactor = 80);

CREATE FUNCTION transfer(payer text, payee text, amount bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    remaining bigint;
    received bigint;
BEGIN
    -- An update locks its row. All transfers lock in the order of the names, so none deadlocks.
    -- STRICT raises an error if an account does not exist.
    IF payer < payee THEN
        UPDATE accounts SET balance = balance - amount WHERE name = payer RETURNING balance INTO STRICT remaining;
        UPDATE accounts SET balance = balance + amount WHERE name = payee RETURNING balance INTO STRICT received;
    ELSIF payee < payer THEN
        UPDATE accounts SET balance = balance + amount WHERE name = payee RETURNING balance INTO STRICT received;
        UPDATE accounts SET balance = balance - amount WHERE name = payer RETURNING balance INTO STRICT remaining;
    ELSE
        RAISE 'payer and payee must differ';
    END IF;
    RETURN remaining;
END
$$;
