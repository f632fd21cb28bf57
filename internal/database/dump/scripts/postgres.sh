PGUSER=$(setting POSTGRES_USER)
PGPASSWORD=$(setting POSTGRES_PASSWORD)
PGDATABASE=$(setting KONTIKI_SELECTED_DATABASE KONTIKI_DATABASE_NAME POSTGRES_DB POSTGRES_USER)
export PGUSER="${PGUSER:-postgres}" PGPASSWORD PGDATABASE="${PGDATABASE:-postgres}"
# The server records its port and socket directory, which its command or configuration may change.
if [ -r "$PGDATA/postmaster.pid" ]; then
	PGPORT=$(sed -n 4p "$PGDATA/postmaster.pid") PGHOST=$(sed -n 5p "$PGDATA/postmaster.pid")
	export PGPORT PGHOST="${PGHOST:-127.0.0.1}"
fi
live=$PGDATABASE

# A database's owner can set its search path, and so make the superuser call the owner's functions.
options='-c search_path=pg_catalog,pg_temp'

# Older versions lack some of these settings, and would refuse them as options. The statement returns no rows.
no_timeouts="SELECT FROM pg_catalog.pg_settings WHERE CASE WHEN name IN ('transaction_timeout', 'idle_session_timeout', 'idle_in_transaction_session_timeout')
	THEN pg_catalog.set_config(name, '0', false) IS NULL END"

# sql <database> [option]...: runs the statements on standard input, and stops at the first error.
sql() {
	database=$1
	shift
	PGDATABASE=$database PGOPTIONS="-c client_min_messages=error -c statement_timeout=0 -c default_transaction_read_only=off $options" \
		psql -XAtqw -F ' ' -v ON_ERROR_STOP=1 -c "$no_timeouts" "$@" -f -
}

# admin runs statements outside the databases that are renamed.
admin() { sql template1 -v "live=$live" "$@"; }

step_shell() {
	if [ -n "$KONTIKI_DATABASE_USER" ]; then PGUSER=$KONTIKI_DATABASE_USER PGPASSWORD=$KONTIKI_DATABASE_PASSWORD; fi
	exec psql "$@"
}

has_cron() { [ -n "$(echo "SELECT 1 FROM pg_extension WHERE extname = 'pg_cron'" | sql "$1")" ]; }

# The first query keeps an error out of the log of a server without TimescaleDB.
has_hypertables() {
	[ -n "$(echo "SELECT to_regclass('_timescaledb_catalog.hypertable')" | sql "$1")" ] &&
		[ -n "$(echo 'SELECT 1 FROM _timescaledb_catalog.hypertable LIMIT 1' | sql "$1")" ]
}

# Every server has the database postgres, so it counts only if it is in use.
other_databases() {
	unused=postgres
	if objects=$(step_count postgres) && [ "$objects" != '0 0' ] || has_cron postgres; then unused=; fi
	admin -v "unused=$unused" <<'SQL' || true
SELECT string_agg(datname, ', ' ORDER BY datname) FROM pg_database WHERE NOT datistemplate AND datname NOT IN (:'live', :'unused', 'kontiki_import', 'kontiki_replaced');
SQL
} 2>/dev/null

step_dump() {
	warn_of_others "$(other_databases)"
	if has_cron "$live" 2>/dev/null; then
		echo 'warning: kontiki db import cannot load a dump that has pg_cron. Save the rows of cron.job, drop the extension, and dump again' >&2
	fi
	if has_hypertables "$live" 2>/dev/null; then
		echo "warning: kontiki db import cannot load a dump that has hypertables. Keep this database until you have restored the dump with TimescaleDB's procedure" >&2
	fi
	pg_dump --no-password --format=custom
}

step_directory() { echo 'SHOW data_directory' | admin; }

step_storage() {
	directory=$(step_directory)
	printf '%s\n' "$directory"
	[ ! -L "$directory/pg_wal" ] || readlink -f "$directory/pg_wal"
	echo "SELECT location FROM pg_tablespace, pg_tablespace_location(oid) location WHERE location LIKE '/%'" | admin
	sql "$live" >&2 <<'SQL'
SELECT format('warning: restoring the snapshot empties unlogged tables, such as %s. To keep their rows, cancel the import and run kontiki db dump first', min(oid::regclass::text))
FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' HAVING count(*) > 0;
SQL
}

# Objects that belong to an extension do not count, because some images install extensions in every database.
step_count() {
	sql "${1:-$live}" <<'SQL'
SELECT count(*) FILTER (WHERE is_table), count(*) + (SELECT count(*) FROM pg_largeobject_metadata)
FROM (SELECT tableoid, oid, relnamespace, relkind IN ('r', 'p') FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'S', 'f')
	UNION ALL SELECT tableoid, oid, pronamespace, false FROM pg_proc) AS o (catalog, id, namespace, is_table)
JOIN pg_namespace n ON n.oid = namespace AND nspname !~ '^(pg_|information_schema$)'
WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = catalog AND objid = id AND deptype = 'e');
SQL
}

step_clean() {
	admin >/dev/null <<'SQL'
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IN ('kontiki_import', 'kontiki_replaced');
DROP DATABASE IF EXISTS kontiki_import;
DROP DATABASE IF EXISTS kontiki_replaced;
DROP ROLE IF EXISTS kontiki_import;
SQL
}

# While the dump runs as a superuser, the application can neither connect to the new database nor change its settings.
step_prepare() {
	# A subscription would follow the replaced database, continue to consume changes there, and keep that database from being dropped.
	subscription=$(echo "SELECT min(quote_ident(subname)) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = :'live'" | admin)
	[ -z "$subscription" ] || fail "the database has a subscription. Remove it first, which leaves its slot on the publisher:" \
		"ALTER SUBSCRIPTION $subscription DISABLE; ALTER SUBSCRIPTION $subscription SET (slot_name = NONE); DROP SUBSCRIPTION $subscription"
	# Dropping the replaced database would delete its slots.
	slot=$(echo "SELECT min(slot_name::text) FROM pg_replication_slots WHERE database = :'live' AND NOT temporary" | admin)
	[ -z "$slot" ] || fail "the database has a logical replication slot, which the import would delete. Stop its consumer, and remove it first:" \
		"SELECT pg_drop_replication_slot('$slot')"
	step_clean
	warn_of_others "$(other_databases)"
	admin <<'SQL'
CREATE ROLE kontiki_import SUPERUSER NOLOGIN;
SELECT format('CREATE DATABASE kontiki_import TEMPLATE template0 OWNER kontiki_import CONNECTION LIMIT 0 ENCODING %L LC_COLLATE %L LC_CTYPE %L %s',
	pg_encoding_to_char(encoding), datcollate, datctype, CASE j ->> 'datlocprovider'
		WHEN 'c' THEN 'LOCALE_PROVIDER libc'
		WHEN 'b' THEN format('LOCALE_PROVIDER builtin BUILTIN_LOCALE %L', j ->> 'datlocale')
		WHEN 'i' THEN format('LOCALE_PROVIDER icu ICU_LOCALE %L %s', coalesce(j ->> 'datlocale', j ->> 'daticulocale'), 'ICU_RULES ' || quote_literal(j ->> 'daticurules'))
	END) FROM pg_database d, to_jsonb(d) j WHERE datname = :'live' \gexec
SELECT format('GRANT CREATE ON DATABASE kontiki_import TO %I', pg_get_userbyid(datdba)) FROM pg_database WHERE datname = :'live' \gexec
SQL
}

# Reading the rest verifies the checksum of a compressed file.
step_convert() {
	env -u PGDATABASE pg_restore --no-owner --no-tablespaces --file=-
	cat >/dev/null
}

# Dates and times mean what they would in the owner's session. Its other settings are not safe for a superuser.
step_load() {
	ids=$(echo "SELECT datdba, oid FROM pg_database WHERE datname = :'live'" | admin)
	owner=${ids% *}
	options="-c kontiki.owner=$owner"
	sql kontiki_import -c "SELECT set_config(name, value, false) FROM (
		SELECT DISTINCT ON (1) lower(split_part(s, '=', 1)) AS name, substr(s, strpos(s, '=') + 1) AS value FROM pg_db_role_setting, unnest(setconfig) s
		WHERE setdatabase IN (0, ${ids#* }) AND setrole IN (0, $owner) AND s ~* '^(TimeZone|DateStyle|IntervalStyle)='
		ORDER BY 1, setrole DESC, setdatabase DESC) settings" -c 'SET ROLE kontiki_import' >/dev/null
}

# The new database gets the settings and privileges of the live one.
step_finish() {
	sql kontiki_import -v "live=$live" <<'SQL'
SET session_replication_role = replica; -- the dump's event triggers must not fire for these statements
DROP SCHEMA IF EXISTS _heroku CASCADE;
SELECT format('ALTER EVENT TRIGGER %I OWNER TO CURRENT_USER', evtname) FROM pg_event_trigger \gexec
SELECT format('ALTER FOREIGN DATA WRAPPER %I OWNER TO CURRENT_USER', fdwname) FROM pg_foreign_data_wrapper \gexec
SELECT pg_get_userbyid(datdba) AS owner FROM pg_database WHERE datname = :'live' \gset
SELECT oid AS staged FROM pg_database WHERE datname = current_database() \gset
-- One transaction cannot lock thousands of tables.
SELECT format('ALTER TABLE %s OWNER TO %I', oid::regclass, :'owner') FROM pg_class WHERE relowner = 'kontiki_import'::regrole AND relkind IN ('r', 'p') \gexec
REASSIGN OWNED BY kontiki_import TO :"owner";
DROP OWNED BY kontiki_import;
-- The dump's grants are omitted, so revoking a built-in or extension function from PUBLIC must not take it from the owner.
SELECT format('GRANT EXECUTE ON ROUTINE %s TO %I', oid::regprocedure, :'owner') FROM pg_proc p WHERE NOT has_function_privilege(:'owner', oid, 'EXECUTE')
	AND NOT EXISTS (SELECT FROM pg_init_privs WHERE classoid = p.tableoid AND objoid = p.oid AND 0 NOT IN (SELECT grantee FROM aclexplode(initprivs))) \gexec
-- The live database's settings take precedence over those that an extension has made, such as PostGIS's search path.
INSERT INTO pg_db_role_setting SELECT :staged, setrole, setconfig FROM pg_db_role_setting, pg_database d WHERE setdatabase = d.oid AND datname = :'live'
	AND setrole NOT IN (SELECT setrole FROM pg_db_role_setting WHERE setdatabase = :staged);
UPDATE pg_db_role_setting s SET setconfig = l.setconfig || ARRAY(SELECT c FROM unnest(s.setconfig) c
		WHERE split_part(c, '=', 1) NOT IN (SELECT split_part(x, '=', 1) FROM unnest(l.setconfig) x))
	FROM pg_db_role_setting l, pg_database d WHERE s.setdatabase = :staged AND l.setdatabase = d.oid AND datname = :'live' AND l.setrole = s.setrole;
SELECT 'REVOKE ALL ON DATABASE kontiki_import FROM PUBLIC' FROM pg_database WHERE datname = :'live' AND datacl IS NOT NULL \gexec
SELECT format('GRANT %s ON DATABASE kontiki_import TO %s', privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
	FROM pg_database, aclexplode(datacl) WHERE datname = :'live' \gexec
SELECT format('ALTER DATABASE kontiki_import CONNECTION LIMIT %s', datconnlimit) FROM pg_database WHERE datname = :'live' \gexec
SELECT 'ALTER DATABASE kontiki_import SET search_path = "$user", public, heroku_ext' FROM pg_namespace WHERE nspname = 'heroku_ext'
	AND NOT EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) s WHERE setdatabase = :staged AND setrole = 0 AND s LIKE 'search_path=%') \gexec
SET search_path = pg_catalog, public; -- for the functions of indexes, which run as the table's owner
ANALYZE;
SQL
	warn_of_lost_settings
	step_count kontiki_import
}

# The dump's owners and search path are dropped, which can change what queries return.
warn_of_lost_settings() {
	sql kontiki_import -v "live=$live" >&2 <<'SQL'
SELECT datdba AS owner, oid AS staged FROM pg_database WHERE datname = current_database() \gset
SELECT coalesce((SELECT substr(s, 13) FROM pg_db_role_setting, unnest(setconfig) s WHERE setdatabase IN (0, :staged) AND setrole IN (0, :owner) AND s LIKE 'search_path=%'
	ORDER BY setrole DESC, setdatabase DESC LIMIT 1), '"$user", public') AS path \gset
WITH schemas AS (
	SELECT nspname, nspname::text = ANY (regexp_split_to_array(replace(:'path', '$user', pg_get_userbyid(:owner)), '[", ]+')) AS found,
		EXISTS (SELECT FROM pg_extension WHERE extnamespace = n.oid AND extrelocatable) AS has_extension,
		EXISTS (SELECT FROM pg_class c WHERE relnamespace = n.oid AND relkind IN ('r', 'p')
			AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')) AS has_table
	FROM pg_namespace n WHERE nspname !~ '^(pg_|information_schema$)'
)
SELECT format('warning: the search path lacks schemas with the tables or with extensions. Unless the application names them or its role sets the path, run: ALTER DATABASE %I SET search_path = %s, %s',
	:'live', :'path', string_agg(quote_ident(nspname), ', ' ORDER BY nspname))
FROM schemas WHERE NOT found AND (has_extension OR has_table AND NOT EXISTS (SELECT FROM schemas WHERE found AND has_table)) HAVING count(*) > 0;
SELECT format('warning: %s now owns the tables, and bypasses the row-level security of %s of them, such as %s. To enforce it, %s', rolname, count(*), min(c.oid::regclass::text),
	CASE WHEN unchecked THEN 'connect as another role' ELSE format('run for each: ALTER TABLE %s FORCE ROW LEVEL SECURITY', min(c.oid::regclass::text)) END)
FROM pg_class c, (SELECT rolname, rolsuper OR rolbypassrls AS unchecked FROM pg_roles WHERE oid = :owner) r
WHERE relrowsecurity AND relowner = :owner AND (unchecked OR NOT relforcerowsecurity) GROUP BY rolname, unchecked;
SQL
}

# One transaction renames both databases. Renaming locks out new connections, and waits five seconds for the existing ones, which
# a second session ends meanwhile. Ending them earlier would let a connection pool reconnect in between.
step_switch() {
	admin <<'SQL' &
SET kontiki.live = :'live';
DO $$
DECLARE
	ids oid[] := ARRAY(SELECT oid FROM pg_database WHERE datname IN ('kontiki_import', current_setting('kontiki.live')));
BEGIN
	FOR i IN 1..600 LOOP
		EXIT WHEN NOT EXISTS (SELECT FROM pg_database WHERE datname = 'kontiki_import' AND oid = ANY (ids));
		PERFORM pg_stat_clear_snapshot();
		PERFORM pg_terminate_backend(a.pid) FROM pg_stat_activity a, pg_locks l
			WHERE datid = ANY (ids) AND classid = 'pg_database'::regclass AND objid = datid AND mode = 'AccessExclusiveLock';
		PERFORM pg_sleep(0.05);
	END LOOP;
END $$;
SQL
	admin --single-transaction <<'SQL'
SET lock_timeout = '20s';
ALTER DATABASE :"live" RENAME TO kontiki_replaced;
ALTER DATABASE kontiki_import RENAME TO :"live";
SQL
	wait
}

