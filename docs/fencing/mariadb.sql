-- Fencing for MariaDB; see ../fencing.md. Run this file in each database with the mariadb client, and again after an
-- upgrade, which keeps the stored tokens. Callers need EXECUTE on holdfast_fence or holdfast_fence_session.

CREATE TABLE IF NOT EXISTS holdfast_fences (
    lock_key varbinary(600) PRIMARY KEY, -- binary, because keys that differ in case are different locks
    token    bigint NOT NULL
) ENGINE = InnoDB;

-- holdfast_end_paused reads the next two tables before their rows are committed. This one has each key's latest holder.
-- It is separate because altering holdfast_fences in an upgrade would make all callers wait for one paused holder.
CREATE TABLE IF NOT EXISTS holdfast_fence_holders (
    lock_key      varbinary(600) PRIMARY KEY,
    session_id    bigint unsigned NOT NULL,
    declared_idle integer
) ENGINE = InnoDB;

-- A caller has a row here only while it waits for the fence.
CREATE TABLE IF NOT EXISTS holdfast_fence_waiters (
    call_id    binary(36) PRIMARY KEY,
    lock_key   varbinary(600) NOT NULL,
    session_id bigint unsigned NOT NULL,
    token      bigint NOT NULL
) ENGINE = InnoDB;

DELIMITER //

-- An error does not abort a transaction in MariaDB. This does, so that a caller that ignores the error cannot change
-- rows before its next COMMIT or ROLLBACK. It is a separate procedure because a trigger cannot call one with ROLLBACK.
CREATE OR REPLACE PROCEDURE holdfast_abort()
BEGIN
    ROLLBACK;
    START TRANSACTION READ ONLY;
END //

-- Call this first in each transaction. It fails with SQLSTATE HF001 if a later holder has committed. Otherwise the row
-- lock keeps later holders out until the transaction ends. TRUNCATE, ALTER, CREATE and DROP end it too.
CREATE OR REPLACE PROCEDURE holdfast_fence(fenced_key varbinary(600), new_token bigint, idle_seconds integer)
BEGIN
    DECLARE session_lock char(41) DEFAULT concat('holdfast:', md5(concat(database(), '/', fenced_key)));
    DECLARE wait_seconds integer DEFAULT greatest(idle_seconds, 1) + 5; -- longer than an earlier holder may be idle
    DECLARE this_call binary(36) DEFAULT uuid();
    DECLARE highest, blocker bigint;
    DECLARE message text;

    IF @@autocommit AND NOT @@in_transaction THEN
        SIGNAL SQLSTATE '25000'
            SET MESSAGE_TEXT = 'holdfast_fence protects nothing outside a transaction: call it after BEGIN';
    END IF;

    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION
        BEGIN
            BEGIN
                DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; -- refused in triggers and XA transactions
                CALL holdfast_abort();
            END;
            RESIGNAL;
        END;

        -- The timeout needs no privilege, but MariaDB keeps it for the later users of a pooled connection. So it is set
        -- only if no event removes paused holders. An operator who disables the event has chosen to do that by hand.
        IF NOT EXISTS (
            SELECT 1 FROM information_schema.events
            WHERE event_schema = database() AND event_name = 'holdfast_end_paused'
                AND (status = 'DISABLED' OR (status = 'ENABLED' AND @@event_scheduler = 'ON'))
        ) THEN
            SET SESSION idle_write_transaction_timeout = greatest(idle_seconds, 1);
        END IF;

        -- Wait for a fenced session before taking the row lock, which that session may need again.
        WHILE wait_seconds > 0 AND is_used_lock(session_lock) <> connection_id() DO
            DO sleep(1);
            SET wait_seconds = wait_seconds - 1;
        END WHILE;

        INSERT INTO holdfast_fence_waiters VALUES (this_call, fenced_key, connection_id(), new_token);
        BEGIN
            DECLARE EXIT HANDLER FOR 1205
            BEGIN
                DELETE FROM holdfast_fence_waiters WHERE call_id = this_call; -- an XA transaction could still commit
                RESIGNAL SET MESSAGE_TEXT = 'the fence is held by another session: roll back and retry';
            END;
            SET STATEMENT innodb_lock_wait_timeout = wait_seconds FOR
                INSERT INTO holdfast_fences VALUES (fenced_key, new_token)
                ON DUPLICATE KEY UPDATE token = greatest(token, new_token);
        END;
        DELETE FROM holdfast_fence_waiters WHERE call_id = this_call;
        INSERT INTO holdfast_fence_holders VALUES (fenced_key, connection_id(), greatest(idle_seconds, 1))
            ON DUPLICATE KEY UPDATE session_id = VALUES(session_id), declared_idle = VALUES(declared_idle);

        SELECT token INTO highest FROM holdfast_fences WHERE lock_key = fenced_key FOR UPDATE;
        IF highest > new_token THEN
            SIGNAL SQLSTATE 'HF001'
                SET MESSAGE_TEXT = 'stale fencing token: the lock was lost, so roll back and stop the work';
        END IF;

        -- A session lock is taken only under the row lock, so none can appear after this check.
        SET blocker = is_used_lock(session_lock);
        IF blocker <> connection_id() THEN
            SET message = concat('the fence is held by another session: roll back and retry; ',
                'if its client has lost the lock, run KILL ', blocker);
            SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = message;
        END IF;
    END;
END //

-- Fences a whole connection, across commits and schema changes, until it closes or has been idle for idle_seconds.
-- If the call fails, the connection stays read-only. Never call it on a pooled connection.
CREATE OR REPLACE PROCEDURE holdfast_fence_session(fenced_key varbinary(600), new_token bigint, idle_seconds integer)
BEGIN
    DECLARE session_lock char(41) DEFAULT concat('holdfast:', md5(concat(database(), '/', fenced_key)));

    SET SESSION TRANSACTION READ ONLY;
    SET SESSION wait_timeout = greatest(idle_seconds, 1);
    START TRANSACTION READ WRITE;
    CALL holdfast_fence(fenced_key, new_token, idle_seconds);
    IF get_lock(session_lock, 0) IS NOT TRUE THEN
        ROLLBACK;
        SIGNAL SQLSTATE 'HY000' SET MESSAGE_TEXT = 'holdfast_fence_session could not lock the session: retry';
    END IF;
    COMMIT;
    SET SESSION TRANSACTION READ WRITE;
END //

-- Ends each session that has been idle for as long as it declared, while it blocks a caller whose token is not stale.
-- idle_seconds applies only to a session that has declared nothing, such as one that locked the row by hand.
-- Call it outside a transaction, with the privileges PROCESS and CONNECTION ADMIN, and SELECT on the tables above.
CREATE OR REPLACE PROCEDURE holdfast_end_paused(idle_seconds integer) SQL SECURITY INVOKER
BEGIN
    IF @@in_transaction THEN
        SIGNAL SQLSTATE '25001'
            SET MESSAGE_TEXT = 'holdfast_end_paused needs its own transaction: call it after COMMIT';
    END IF;

    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION
        BEGIN
            ROLLBACK; -- the caller must not inherit the isolation level
            RESIGNAL;
        END;

        SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
        START TRANSACTION READ ONLY;
        -- Ending a holder rolls its token back, which would admit the stale callers in its queue. So they end first.
        FOR victim IN (
            SELECT if(stale, waiter_id, holder_id) AS id
            FROM (
                SELECT p.id AS holder_id, waiter.session_id AS waiter_id, (waiter.token < f.token) IS TRUE AS stale,
                    max((waiter.token < f.token) IS NOT TRUE) OVER (PARTITION BY p.id) AS has_successor
                FROM information_schema.innodb_lock_waits w
                JOIN information_schema.innodb_trx waiting ON waiting.trx_id = w.requesting_trx_id
                JOIN information_schema.innodb_trx blocking ON blocking.trx_id = w.blocking_trx_id
                JOIN information_schema.processlist p ON p.id = blocking.trx_mysql_thread_id
                JOIN holdfast_fence_waiters waiter ON waiter.session_id = waiting.trx_mysql_thread_id
                LEFT JOIN holdfast_fences f ON f.lock_key = waiter.lock_key
                LEFT JOIN holdfast_fence_holders h ON h.lock_key = waiter.lock_key AND h.session_id = p.id
                WHERE p.command = 'Sleep' AND p.time_ms >= 1000 * coalesce(
                    h.declared_idle,
                    -- The holder of another key can block a new key with a gap lock.
                    (SELECT max(declared_idle) FROM holdfast_fence_holders WHERE session_id = p.id),
                    idle_seconds)
            ) blocked
            WHERE has_successor
            ORDER BY stale DESC
        ) DO
            BEGIN
                DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; -- the session has ended meanwhile
                KILL CONNECTION victim.id;
            END;
        END FOR;
        COMMIT;
    END;
END //

DELIMITER ;
