-- Fencing for PostgreSQL; see ../fencing.md. Run this file in each database, and again after an upgrade, which keeps
-- the stored tokens. Callers need SELECT, INSERT and UPDATE on the table.

CREATE TABLE IF NOT EXISTS holdfast_fences (
    lock_key text PRIMARY KEY,
    token    bigint NOT NULL
);

-- This trigger catches autocommit in a program that omits the LOCK statement below, or sends it in one string with the
-- call, where PostgreSQL accepts it. A function cannot tell whether a transaction block is open. But if a query consists
-- only of the call, and the commit comes before another query, then the fence has protected nothing.
CREATE OR REPLACE FUNCTION holdfast_refuse_autocommit() RETURNS trigger
LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('holdfast.lone_call_at', true) = extract(epoch FROM statement_timestamp())::text THEN
        RAISE 'holdfast_fence protects nothing outside a transaction: call it after BEGIN'
            USING ERRCODE = 'no_active_sql_transaction';
    END IF;
    RETURN NULL;
END $$;

DO $$
BEGIN
    CREATE CONSTRAINT TRIGGER holdfast_refuse_autocommit AFTER INSERT OR UPDATE ON holdfast_fences
        INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION holdfast_refuse_autocommit();
EXCEPTION WHEN duplicate_object THEN
    NULL; -- already installed
END $$;

-- Begin each transaction with these two statements. PostgreSQL refuses the first under autocommit.
--
--     LOCK holdfast_fences IN ROW EXCLUSIVE MODE;
--     SELECT holdfast_fence(key, token, idle_seconds);
--
-- The call fails with SQLSTATE HF001 if a later holder has committed. Otherwise the row lock keeps later holders out
-- until the transaction ends, or has been idle for idle_seconds, which ends the session.
CREATE OR REPLACE FUNCTION holdfast_fence(fenced_key text, new_token bigint, idle_seconds integer) RETURNS void
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
    callers_timeout text := current_setting('lock_timeout');
    label_class integer := 'holdfast_fences'::regclass::integer;
    blocker text;
    literal_or_comment text := $re$'[^']*'|--[^\n]*|/\*[^*]*\*/$re$;
    lone_call text := $re$(?x)
        ^ \s* (?: LOCK \s [^;]* ; \s* )?
        SELECT \s+ (?: \* \s+ FROM \s+ )? [\w."]* \mholdfast_fence "? \s*
        \( (?: [^()] | \( [^()]* \) )* \)   # the arguments
        [\w\s"]* [;\s]* $                   # an alias
    $re$;
BEGIN
    idle_seconds := greatest(idle_seconds, 1);
    PERFORM set_config('idle_in_transaction_session_timeout', idle_seconds || 's', true);
    IF regexp_replace(current_query(), literal_or_comment, ' ', 'g') ~* lone_call THEN
        PERFORM set_config('holdfast.lone_call_at', extract(epoch FROM statement_timestamp())::text, true);
        SET CONSTRAINTS holdfast_refuse_autocommit DEFERRED; -- even after SET CONSTRAINTS ALL IMMEDIATE
    END IF;

    -- Outwait an idle holder. One that is paused inside a statement is never idle, so the wait needs a limit.
    IF callers_timeout = '0' THEN
        PERFORM set_config('lock_timeout', (idle_seconds + 5) || 's', true);
    END IF;
    INSERT INTO holdfast_fences AS f VALUES (fenced_key, new_token)
        ON CONFLICT (lock_key) DO UPDATE SET token = new_token WHERE f.token <= new_token;
    IF NOT FOUND THEN
        RAISE 'stale fencing token % for %: the lock was lost, so stop the work', new_token, fenced_key
            USING ERRCODE = 'HF001';
    END IF;
    PERFORM set_config('lock_timeout', callers_timeout, true);

    -- pg_locks omits row locks. This shared lock only labels the session, so that the error below can name it.
    PERFORM pg_try_advisory_xact_lock_shared(label_class, hashtext(fenced_key));
EXCEPTION WHEN lock_not_available THEN
    SELECT string_agg(pid::text, ' or ') INTO blocker FROM pg_locks
        WHERE locktype = 'advisory' AND classid = label_class::oid AND objid = hashtext(fenced_key)::oid
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    RAISE 'the fence of % is held by another session: roll back and retry', fenced_key USING
        ERRCODE = 'lock_not_available',
        HINT = format('If its client has lost the lock, run SELECT pg_terminate_backend(%s).', coalesce(blocker, 'PID'));
END $$;
