-- Fencing for MariaDB. Run this file once per database, with the mariadb client. Callers need EXECUTE on the procedure.

CREATE TABLE IF NOT EXISTS holdfast_fences (
    lock_key varbinary(600) PRIMARY KEY, -- binary, because keys that differ in case are different locks
    token    bigint NOT NULL
) ENGINE = InnoDB;

-- Call this first in each transaction. It fails with SQLSTATE HF001 if a later holder has committed. Otherwise the row
-- lock keeps later holders out until the transaction ends, or has been idle for idle_seconds, which ends the session.
-- The timeout also applies to the session's later transactions.
DELIMITER //
CREATE OR REPLACE PROCEDURE holdfast_fence(fenced_key varbinary(600), new_token bigint, idle_seconds integer)
BEGIN
    DECLARE highest bigint;
    IF @@autocommit AND NOT @@in_transaction THEN
        SIGNAL SQLSTATE '25000' SET MESSAGE_TEXT = 'holdfast_fence protects nothing outside a transaction: call it after BEGIN';
    END IF;
    SET SESSION idle_write_transaction_timeout = greatest(idle_seconds, 1), idle_transaction_timeout = greatest(idle_seconds, 1);
    INSERT INTO holdfast_fences VALUES (fenced_key, new_token) ON DUPLICATE KEY UPDATE token = greatest(token, new_token);
    SELECT token INTO highest FROM holdfast_fences WHERE lock_key = fenced_key FOR UPDATE;
    IF highest > new_token THEN
        SIGNAL SQLSTATE 'HF001' SET MESSAGE_TEXT = 'stale fencing token: the lock was lost, so roll back and stop the work';
    END IF;
END //
DELIMITER ;
