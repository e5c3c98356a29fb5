-- Fencing for MariaDB; see ../fencing.md. Run this file in each database with the mariadb client, and again after an
-- upgrade, which keeps the stored tokens. Callers need EXECUTE on holdfast_fence or holdfast_fence_session.

CREATE TABLE IF NOT EXISTS holdfast_fences (
    lock_key varbinary(600) PRIMARY KEY, -- binary, because keys that differ in case are different locks
    token    bigint NOT NULL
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
-- It sets no idle timeout, because MariaDB would keep that for the later users of a pooled connection.
CREATE OR REPLACE PROCEDURE holdfast_fence(fenced_key varbinary(600), new_token bigint, idle_seconds integer)
BEGIN
    DECLARE session_lock char(41) DEFAULT concat('holdfast:', md5(concat(database(), '/', fenced_key)));
    DECLARE wait_seconds integer DEFAULT greatest(idle_seconds, 1) + 5; -- longer than an earlier holder may be idle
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

        -- Wait for a fenced session before taking the row lock, which that session may need again.
        WHILE wait_seconds > 0 AND is_used_lock(session_lock) <> connection_id() DO
            DO sleep(1);
            SET wait_seconds = wait_seconds - 1;
        END WHILE;

        BEGIN
            DECLARE EXIT HANDLER FOR 1205 RESIGNAL SET MESSAGE_TEXT =
                'the fence is held by another session: roll back and retry; holdfast_end_paused removes a paused holder';
            SET STATEMENT innodb_lock_wait_timeout = wait_seconds FOR
                INSERT INTO holdfast_fences VALUES (fenced_key, new_token)
                ON DUPLICATE KEY UPDATE token = greatest(token, new_token);
        END;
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

-- Ends each session that has been idle for idle_seconds while it holds a fence that another session is waiting for.
-- The caller needs the privileges PROCESS and CONNECTION ADMIN.
CREATE OR REPLACE PROCEDURE holdfast_end_paused(idle_seconds integer) SQL SECURITY INVOKER
BEGIN
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; -- the session has ended meanwhile
    FOR paused IN (
        SELECT DISTINCT p.id
        FROM information_schema.innodb_lock_waits w
        JOIN information_schema.innodb_locks l ON l.lock_id = w.requested_lock_id
        JOIN information_schema.innodb_trx t ON t.trx_id = w.blocking_trx_id
        JOIN information_schema.processlist p ON p.id = t.trx_mysql_thread_id
        WHERE l.lock_table = concat('`', database(), '`.`holdfast_fences`')
            AND p.command = 'Sleep' AND p.time >= idle_seconds
    ) DO
        KILL CONNECTION paused.id;
    END FOR;
END //

DELIMITER ;
