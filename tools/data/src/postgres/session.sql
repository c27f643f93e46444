-- Sets up the session, or with $1 only the transaction, except for what the user has set in the parameter `options`. A server skips
-- the names that it does not have. Returns the server's time limits that this lifts.
SELECT CASE WHEN wanted = '0' AND setting <> '0' THEN name END, set_config(name, wanted, $1)
FROM pg_settings JOIN (VALUES
    -- A load may take hours. `lock_timeout` stays, because readers queue behind an export that waits for a lock.
    ('statement_timeout', '0'), ('transaction_timeout', '0'),
    ('idle_in_transaction_session_timeout', '0'), ('idle_session_timeout', '0'),
    -- These free the lock of a follower whose machine is gone. TCP sends no probes while an answer is unacknowledged.
    ('tcp_keepalives_idle', '5s'), ('tcp_keepalives_interval', '5s'), ('tcp_keepalives_count', '3'), ('tcp_user_timeout', '20s')
) settings (name, wanted) USING (name)
WHERE source <> 'client'
