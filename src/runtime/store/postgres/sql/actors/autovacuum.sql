
-- All tables of all actors share table_rows, so by default the dead rows of one queue would have to reach a fifth of everything.
--
-- This lock stalls no node. The setting is skipped if another role owns the table, or while an index is built on it.
BEGIN
  PERFORM set_config('lock_timeout', '2s', true);
  IF NOT EXISTS (
    SELECT FROM pg_class c, unnest(c.reloptions) setting
    WHERE c.oid = '{schema}.table_rows'::regclass AND setting LIKE 'autovacuum_vacuum_%'
  ) THEN
    ALTER TABLE {schema}.table_rows SET (autovacuum_vacuum_scale_factor = 0.005, autovacuum_vacuum_threshold = 1000);
  END IF;
  PERFORM set_config('lock_timeout', '20s', true);
EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
  NULL;
END;
