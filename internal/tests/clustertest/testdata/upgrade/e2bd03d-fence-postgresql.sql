-- Fencing for PostgreSQL. Run this file once per database. Callers need SELECT, INSERT and UPDATE on the table.

CREATE TABLE IF NOT EXISTS holdfast_fences (
    lock_key text PRIMARY KEY,
    token    bigint NOT NULL
);

-- Call this first in each transaction. It fails with SQLSTATE HF001 if a later holder has committed. Otherwise the row
-- lock keeps later holders out until the transaction ends, or has been idle for idle_seconds, which ends the session.
CREATE OR REPLACE FUNCTION holdfast_fence(fenced_key text, new_token bigint, idle_seconds integer) RETURNS void
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    PERFORM set_config('idle_in_transaction_session_timeout', greatest(idle_seconds, 1) || 's', true);
    INSERT INTO holdfast_fences AS f VALUES (fenced_key, new_token)
        ON CONFLICT (lock_key) DO UPDATE SET token = new_token WHERE f.token <= new_token;
    IF NOT FOUND THEN
        RAISE 'stale fencing token % for %: the lock was lost, so stop the work', new_token, fenced_key USING ERRCODE = 'HF001';
    END IF;
END $$;
