-- Fencing for MariaDB; see ../fencing.md. Run this file in each database with the mariadb client, and again after an
-- upgrade, which keeps the stored tokens. Callers need EXECUTE on holdfast_fence or holdfast_fence_session.

CREATE TABLE IF NOT EXISTS holdfast_fences (
    lock_key varbinary(600) PRIMARY KEY, -- binary, because keys that differ in case are different locks
    token    bigint NOT NULL
) ENGINE = InnoDB;

DELIMITER //

-- The fence calls holdfast_limit_idle, which you may replace to set a timeout; upgrades keep your version. By default
-- it does nothing, because a timeout stays on a pooled connection. A database with the fence of 0.4 keeps its timeout.
IF (
    SELECT group_concat(routine_name) FROM information_schema.routines
    WHERE routine_schema = database() AND routine_name IN ('holdfast_fence', 'holdfast_abort', 'holdfast_limit_idle')
) = 'holdfast_fence' THEN
    EXECUTE IMMEDIATE
        'CREATE PROCEDURE holdfast_limit_idle(seconds integer) SET idle_write_transaction_timeout = seconds';
END IF //
CREATE PROCEDURE IF NOT EXISTS holdfast_limit_idle(seconds integer) BEGIN END //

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
    DECLARE declared_lock varchar(64) DEFAULT concat('holdfast:idle:', connection_id());
    DECLARE seconds_lock varchar(64) DEFAULT concat(declared_lock, ':', greatest(idle_seconds, 1));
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

        -- Two named locks tell holdfast_end_paused that this session has declared a time, and which. They block no one.
        -- Unlike a row, they are visible before the commit, at any isolation level and without a privilege.
        IF is_free_lock(seconds_lock) THEN
            DO release_lock(@holdfast_seconds_lock), get_lock(declared_lock, 0), get_lock(seconds_lock, 0);
            SET @holdfast_seconds_lock = seconds_lock;
        END IF;
        CALL holdfast_limit_idle(greatest(idle_seconds, 1));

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

-- Ends each session that has been idle for as long as it declared, while another session waits for its fence.
-- idle_seconds applies only to a session that has never declared a time, such as one that locked the row by hand.
-- The caller needs the privileges PROCESS and CONNECTION ADMIN.
CREATE OR REPLACE PROCEDURE holdfast_end_paused(idle_seconds integer) SQL SECURITY INVOKER
BEGIN
    DECLARE declared_lock varchar(64);
    DECLARE allowed integer;
    DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; -- the session has ended meanwhile
    FOR paused IN (
        SELECT DISTINCT p.id, p.time_ms DIV 1000 AS idle
        FROM information_schema.innodb_lock_waits w
        JOIN information_schema.innodb_locks l ON l.lock_id = w.requested_lock_id
        JOIN information_schema.innodb_trx t ON t.trx_id = w.blocking_trx_id
        JOIN information_schema.processlist p ON p.id = t.trx_mysql_thread_id
        WHERE l.lock_table = concat('`', database(), '`.`holdfast_fences`') AND p.command = 'Sleep'
    ) DO
        SET declared_lock = concat('holdfast:idle:', paused.id);
        IF is_free_lock(declared_lock) THEN
            SET allowed = idle_seconds;
        ELSE
            -- Named locks cannot be listed, so try each time that has passed.
            SET allowed = 1;
            WHILE allowed <= paused.idle AND is_free_lock(concat(declared_lock, ':', allowed)) DO
                SET allowed = allowed + 1;
            END WHILE;
        END IF;
        IF paused.idle >= allowed THEN
            KILL CONNECTION paused.id;
        END IF;
    END FOR;
END //

DELIMITER ;
