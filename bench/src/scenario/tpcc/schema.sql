-- What bench/plugins/tpcc does, for PostgreSQL. Free space in pages lets updates leave the indexes alone.

CREATE TABLE warehouses (
    id int, name text, street_1 text, street_2 text, city text, state text, zip text, tax bigint, ytd bigint,
    PRIMARY KEY (id)
) WITH (fillfactor = 10);
CREATE TABLE districts (
    w_id int, id int, name text, street_1 text, street_2 text, city text, state text, zip text, tax bigint, ytd bigint,
    next_o_id int, PRIMARY KEY (w_id, id)
) WITH (fillfactor = 10);
CREATE TABLE customers (
    w_id int, d_id int, id int, first text, middle text, last text, street_1 text, street_2 text, city text, state text,
    zip text, phone text, since timestamptz, credit text, credit_lim bigint, discount bigint, balance bigint,
    ytd_payment bigint, payment_cnt int, delivery_cnt int, data text, PRIMARY KEY (w_id, d_id, id)
) WITH (fillfactor = 90);
CREATE TABLE history (
    c_w_id int, c_d_id int, c_id int, w_id int, d_id int, date timestamptz, amount bigint, data text
);
CREATE TABLE orders (
    w_id int, d_id int, id int, c_id int, entry_d timestamptz, carrier_id int, ol_cnt int, all_local boolean,
    PRIMARY KEY (w_id, d_id, id)
) WITH (fillfactor = 90);
CREATE TABLE new_orders (
    w_id int, d_id int, o_id int, PRIMARY KEY (w_id, d_id, o_id)
);
CREATE TABLE order_lines (
    w_id int, d_id int, o_id int, number int, i_id int, supply_w_id int, delivery_d timestamptz, quantity int,
    amount bigint, dist_info text, PRIMARY KEY (w_id, d_id, o_id, number)
) WITH (fillfactor = 90);
CREATE TABLE items (
    id int, im_id int, name text, price bigint, data text, PRIMARY KEY (id)
);
CREATE TABLE stock (
    w_id int, i_id int, quantity int, dist_01 text, dist_02 text, dist_03 text, dist_04 text, dist_05 text,
    dist_06 text, dist_07 text, dist_08 text, dist_09 text, dist_10 text, ytd int, order_cnt int, remote_cnt int,
    data text, PRIMARY KEY (w_id, i_id)
) WITH (fillfactor = 90);
CREATE INDEX ON customers (w_id, d_id, last, first);
CREATE INDEX ON orders (w_id, d_id, c_id, id);

CREATE FUNCTION populate(tables json) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    part record;
BEGIN
    FOR part IN SELECT * FROM json_each(tables) LOOP
        EXECUTE format('INSERT INTO %1$I SELECT * FROM json_populate_recordset(NULL::%1$I, $1)', part.key) USING part.value;
    END LOOP;
    RETURN 0;
END $$;

-- `who` is an id or a last name.
CREATE FUNCTION customer_id(w int, d int, who text) RETURNS int LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF who < 'A' THEN
        RETURN who::int;
    END IF;
    RETURN (SELECT (array_agg(id ORDER BY first, id))[(count(*) + 1) / 2] FROM customers WHERE (w_id, d_id, last) = (w, d, who));
END $$;

-- `lines` has an item, its warehouse and a quantity for each line. They come sorted, so locks on stock cannot form a cycle.
CREATE FUNCTION new_order(w int, d int, c int, VARIADIC lines int[]) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    line_count int := cardinality(lines) / 3;
    taxes bigint;
    rebate bigint;
    o int;
    item items;
    source int;
    wanted int;
    info text;
    stock_data text;
    is_local boolean := true;
    cents bigint := 0;
    originals int := 0;
BEGIN
    SELECT tax, discount INTO STRICT taxes, rebate FROM warehouses, customers
        WHERE warehouses.id = w AND (w_id, d_id, customers.id) = (w, d, c);
    UPDATE districts SET next_o_id = next_o_id + 1 WHERE (w_id, id) = (w, d) RETURNING next_o_id - 1, taxes + tax INTO o, taxes;
    FOR n IN 1..line_count LOOP
        source := lines[3 * n - 1];
        wanted := lines[3 * n];
        SELECT * INTO item FROM items WHERE id = lines[3 * n - 2];
        IF NOT FOUND THEN
            RAISE 'unused_item';
        END IF;
        UPDATE stock SET
            quantity = CASE WHEN quantity >= wanted + 10 THEN quantity - wanted ELSE quantity + 91 - wanted END,
            ytd = ytd + wanted, order_cnt = order_cnt + 1, remote_cnt = remote_cnt + (source <> w)::int
            WHERE (w_id, i_id) = (source, item.id)
            RETURNING (ARRAY[dist_01, dist_02, dist_03, dist_04, dist_05, dist_06, dist_07, dist_08, dist_09, dist_10])[d], data
            INTO info, stock_data;
        INSERT INTO order_lines VALUES (w, d, o, n, item.id, source, NULL, wanted, wanted * item.price, info);
        cents := cents + wanted * item.price;
        is_local := is_local AND source = w;
        IF strpos(item.data, 'ORIGINAL') > 0 AND strpos(stock_data, 'ORIGINAL') > 0 THEN
            originals := originals + 1;
        END IF;
    END LOOP;
    INSERT INTO orders VALUES (w, d, o, c, now(), NULL, line_count, is_local);
    INSERT INTO new_orders VALUES (w, d, o);
    RETURN cents * (10000 - rebate) * (10000 + taxes) / 100000000 + originals + o;
END $$;

-- The warehouse is the most contended row, so it is locked last.
CREATE FUNCTION payment(w int, d int, c_w int, c_d int, who text, cents bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    c int := customer_id(c_w, c_d, who);
    reply bigint;
    names text;
BEGIN
    UPDATE customers SET
        balance = balance - cents, ytd_payment = ytd_payment + cents, payment_cnt = payment_cnt + 1,
        data = CASE credit WHEN 'BC' THEN substr(format('%s %s %s %s %s %s|%s', c, c_d, c_w, d, w, cents, data), 1, 500) ELSE data END
        WHERE (w_id, d_id, id) = (c_w, c_d, c) RETURNING balance + id + octet_length(data) INTO STRICT reply;
    UPDATE districts SET ytd = ytd + cents WHERE (w_id, id) = (w, d) RETURNING name INTO names;
    UPDATE warehouses SET ytd = ytd + cents WHERE id = w RETURNING name || '    ' || names INTO names;
    INSERT INTO history VALUES (c_w, c_d, c, w, d, now(), cents, names);
    RETURN reply;
END $$;

CREATE FUNCTION order_status(w int, d int, who text) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    c int := customer_id(w, d, who);
    o int := (SELECT id FROM orders WHERE (w_id, d_id, c_id) = (w, d, c) ORDER BY id DESC LIMIT 1);
BEGIN
    RETURN o + (SELECT balance FROM customers WHERE (w_id, d_id, id) = (w, d, c))
        + (SELECT sum(amount + i_id) FROM order_lines WHERE (w_id, d_id, o_id) = (w, d, o));
END $$;

CREATE FUNCTION delivery(w int, carrier int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    o int;
    c int;
    owed bigint;
    reply bigint := 0;
BEGIN
    FOR d IN 1..10 LOOP
        DELETE FROM new_orders WHERE (w_id, d_id) = (w, d)
            AND o_id = (SELECT o_id FROM new_orders WHERE (w_id, d_id) = (w, d) ORDER BY o_id LIMIT 1 FOR UPDATE)
            RETURNING o_id INTO o;
        IF FOUND THEN
            UPDATE orders SET carrier_id = carrier WHERE (w_id, d_id, id) = (w, d, o) RETURNING c_id INTO c;
            WITH delivered AS (UPDATE order_lines SET delivery_d = now() WHERE (w_id, d_id, o_id) = (w, d, o) RETURNING amount)
            UPDATE customers SET balance = balance + (SELECT sum(amount) FROM delivered), delivery_cnt = delivery_cnt + 1
                WHERE (w_id, d_id, id) = (w, d, c) RETURNING balance INTO owed;
            reply := reply + owed;
        END IF;
    END LOOP;
    RETURN reply;
END $$;

CREATE FUNCTION stock_level(w int, d int, threshold int) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    o int := (SELECT next_o_id FROM districts WHERE (w_id, id) = (w, d));
    recent int[] := ARRAY(SELECT i_id FROM order_lines WHERE (w_id, d_id) = (w, d) AND o_id BETWEEN o - 20 AND o - 1);
BEGIN
    RETURN (SELECT count(*) FROM stock WHERE w_id = w AND i_id = ANY (recent) AND quantity < threshold);
END $$;

CREATE FUNCTION audit(w int, d int) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    newest int := (SELECT next_o_id - 1 FROM districts WHERE (w_id, id) = (w, d));
    placed record;
    pending record;
BEGIN
    SELECT count(*), max(id), sum(ol_cnt) INTO placed FROM orders WHERE (w_id, d_id) = (w, d);
    SELECT count(*), min(o_id), max(o_id) INTO pending FROM new_orders WHERE (w_id, d_id) = (w, d);
    ASSERT (SELECT sum(ytd) FROM districts WHERE w_id = w) = (SELECT ytd FROM warehouses WHERE id = w), 'condition 1 is violated';
    ASSERT placed.max = newest AND (pending.count = 0 OR pending.max = newest), 'condition 2 is violated';
    ASSERT pending.count = 0 OR pending.count = pending.max - pending.min + 1, 'condition 3 is violated';
    ASSERT placed.sum = (SELECT count(*) FROM order_lines WHERE (w_id, d_id) = (w, d)), 'condition 4 is violated';
    RETURN placed.count;
END $$;
