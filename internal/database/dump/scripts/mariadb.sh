live=$(setting KONTIKI_SELECTED_DATABASE MARIADB_DATABASE MYSQL_DATABASE)
application=$(setting MARIADB_USER MYSQL_USER)
unset MYSQL_HOST MARIADB_HOST # from an env file that the application shares; the clients must use the local socket

as_root() {
	user=root MYSQL_PWD=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
	export MYSQL_PWD
}

as_application() {
	user=$application MYSQL_PWD=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)
	export MYSQL_PWD
}

# sql [option]...: runs the statements on standard input, and stops at the first error. Binary mode disables the client's commands.
sql() { mariadb --user="$user" --batch --raw --skip-column-names --binary-mode --comments --default-character-set=utf8mb4 --max-allowed-packet=1G --skip-reconnect "$@"; }

dump() { mariadb-dump --user="$user" --default-character-set=utf8mb4 --max-allowed-packet=1G --single-transaction --no-tablespaces "$@"; }

# A view is invalid once a table or column that it uses has been dropped. It then has no columns, and makes mariadb-dump fail.
invalid_view="table_type = 'VIEW' AND table_name NOT IN (SELECT c.table_name FROM information_schema.columns c WHERE c.table_schema = database())"

# dump_database <database> [option]...: dumps a database without its invalid views.
dump_database() {
	database=$1
	shift
	views=$(sql --database="$database" -e "SELECT table_name FROM information_schema.tables WHERE table_schema = database() AND $invalid_view")
	while IFS= read -r view; do
		[ -n "$view" ] || continue
		echo "warning: omitting the view $view, because it uses a table or column that does not exist" >&2
		set -- "$@" "--ignore-table=$database.$view"
	done <<VIEWS
$views
VIEWS
	dump --routines --events --triggers "$@" -- "$database"
}

require_database() { [ -n "$live" ] || fail "the service has no MARIADB_DATABASE variable; specify --database"; }

require_root() {
	require_database
	as_root
	reply=$(sql -e 'DO 0' 2>&1) || fail "an import requires the password of root in MARIADB_ROOT_PASSWORD: $reply"
}

# bytes <text> and literal <text> print an SQL expression for the text.
bytes() { printf "x'%s'" "$(printf %s "$1" | od -An -v -tx1 | tr -d ' \n')"; }
literal() { printf 'CONVERT(%s USING utf8mb4)' "$(bytes "$1")"; }

warn_of_switch() {
	[ "$(switching 2>/dev/null </dev/null)" != 1 ] ||
		echo "warning: the switch of an import has not finished, so views, routines, triggers and events may be missing. Restore the import's snapshot. Without one, root finds the previous definitions in the table kontiki_replaced.kontiki_switching" >&2
}

step_shell() {
	as_root
	warn_of_switch
	[ -z "$application" ] || as_application
	exec mariadb --user="$user" --default-character-set=utf8mb4 ${live:+"--database=$live"} "$@"
}

other_databases() {
	sql -e "SELECT coalesce(group_concat(DISTINCT table_schema SEPARATOR ', '), '') FROM information_schema.tables WHERE BINARY table_schema <> BINARY $(literal "$live")
		AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'kontiki_import', 'kontiki_replaced')"
}

columns() { sql --database="$live" -e 'SELECT count(*), sum(crc32(concat(table_name, column_name, column_type))) FROM information_schema.columns WHERE table_schema = database()'; }

step_dump() {
	require_database
	as_root
	[ -z "$application" ] || sql -e 'DO 0' 2>/dev/null || as_application
	sql --database="$live" >&2 <<'SQL'
SELECT concat('warning: the dump may be inconsistent if these tables are written meanwhile, because they do not use InnoDB: ', group_concat(table_name ORDER BY table_name SEPARATOR ', '))
FROM information_schema.tables WHERE table_schema = database() AND engine <> 'InnoDB' HAVING count(*) > 0;
SELECT concat('warning: the dump has ? for each 4-byte character, such as an emoji, in the definition of an ENUM or SET. If these columns have any, correct them in the file, or an import loses those values: ',
	group_concat(table_name, '.', column_name ORDER BY table_name, column_name SEPARATOR ', ' LIMIT 5), if(count(*) > 5, ', ...', ''))
FROM information_schema.columns WHERE table_schema = database() AND data_type IN ('enum', 'set') AND column_type LIKE '%?%' AND character_set_name RLIKE '^utf(8mb4|16|32)'
	AND table_name IN (SELECT table_name FROM information_schema.tables WHERE table_schema = database() AND table_type <> 'VIEW') HAVING count(*) > 0;
SELECT concat('warning: the dump rounds these FLOAT columns to six significant digits: ',
	group_concat(table_name, '.', column_name ORDER BY table_name, column_name SEPARATOR ', ' LIMIT 5), if(count(*) > 5, ', ...', ''))
FROM information_schema.columns WHERE table_schema = database() AND data_type = 'float' AND numeric_scale IS NULL
	AND table_name IN (SELECT table_name FROM information_schema.tables WHERE table_schema = database() AND table_type <> 'VIEW') HAVING count(*) > 0;
SQL
	warn_of_others "$(other_databases)"
	warn_of_switch
	before=$(columns) # the dump's transaction does not isolate it from changes to the schema
	dump_database "$live" --hex-blob --comments
	[ "$(columns)" = "$before" ] || echo "warning: the schema changed during the dump, which may be inconsistent; repeat it when the migration has finished" >&2
}

step_directory() {
	require_root
	sql -e 'SELECT @@datadir'
}

step_list() {
	require_root
	sql --database="${1:-$live}" <<SQL
SELECT 'DATABASE', hex(database());
SELECT CASE WHEN $invalid_view THEN 'INVALID VIEW' WHEN table_type = 'VIEW' THEN 'VIEW' ELSE 'TABLE' END, hex(table_name) FROM information_schema.tables WHERE table_schema = database();
SELECT 'TRIGGER', hex(trigger_name) FROM information_schema.triggers WHERE trigger_schema = database();
SELECT 'EVENT', hex(event_name) FROM information_schema.events WHERE event_schema = database();
SELECT routine_type, hex(routine_name) FROM information_schema.routines WHERE routine_schema = database();
SQL
}

# disconnect <condition>: ends the other connections that match.
disconnect() {
	sql <<SQL
DELIMITER //
BEGIN NOT ATOMIC
	DECLARE CONTINUE HANDLER FOR 1094 DO 0; -- it has already ended
	FOR c IN (SELECT id FROM information_schema.processlist WHERE id <> connection_id() AND $1) DO KILL c.id; END FOR;
END //
SQL
}

# switching prints 1 while the database kontiki_replaced may hold the only copy of the previous tables, and otherwise 0.
switching() { sql -e "SELECT count(*) FROM information_schema.tables WHERE table_schema = 'kontiki_replaced' AND table_name = 'kontiki_switching'"; }

step_clean() {
	require_root
	unfinished=$(switching)
	[ "$unfinished" = 0 ] || fail "the switch of an import has not finished, so the database kontiki_replaced may hold the previous tables. Restore the snapshot, or, as root, save what you need and run DROP DATABASE kontiki_replaced"
	disconnect "user = 'kontiki_import'"
	sync -f "$(sql -e 'SELECT @@datadir')" 2>/dev/null || true # the server does not sync imported MyISAM tables
	sql -e 'SET foreign_key_checks = 0; DROP USER IF EXISTS kontiki_import@localhost; DROP DATABASE IF EXISTS kontiki_import; DROP DATABASE IF EXISTS kontiki_replaced'
}

# The dump runs as a temporary user, who cannot change other databases.
step_load() {
	step_clean </dev/null
	warn_of_others "$(other_databases)"
	# A foreign key follows a table that is renamed.
	keys=$(sql --database="$live" -e "SELECT concat(constraint_schema, '.', table_name) FROM information_schema.referential_constraints
		WHERE unique_constraint_schema = database() AND constraint_schema <> database() LIMIT 1")
	[ -z "$keys" ] || fail "the import would break a foreign key of the table $keys, which is in another database; drop the key, and add it again afterwards"
	defaults=$(sql --database="$live" -e "SELECT concat('CHARACTER SET ', @@character_set_database, ' COLLATE ', @@collation_database)")
	packet=$(sql -e 'SELECT @@global.max_allowed_packet')
	# In hexadecimal, a value is twice as long as when it was inserted.
	trap 'as_root; sql -e "SET GLOBAL max_allowed_packet = $packet"' EXIT
	trap 'exit 1' HUP
	sql <<SQL
CREATE DATABASE kontiki_import $defaults;
CREATE DATABASE kontiki_replaced;
CREATE USER kontiki_import@localhost IDENTIFIED BY '$KONTIKI_IMPORT_PASSWORD';
GRANT ALL ON kontiki_import.* TO kontiki_import@localhost;
SET GLOBAL max_allowed_packet = 1073741824;
SQL
	user=kontiki_import MYSQL_PWD=$KONTIKI_IMPORT_PASSWORD
	# A dump turns strict mode off, so a value that does not fit causes only a warning. The last line is the result.
	report=$({ sql --database=kontiki_import --show-warnings && echo loaded || printf '\nfailed\n'; } |
		sed -nE -e '$p' -e 's/^Warning \(Code (1264|1265|1366)\): /warning: the import changed a value that does not fit its column: /p' | sed '4,${$!d;}')
	[ "${report%loaded}" != "$report" ] || exit 1
	printf %s "${report%loaded}" >&2
}

step_scheduler() {
	as_root
	sql >&2 <<'SQL'
SELECT concat('warning: these events will not run unless the server is started with --event-scheduler=ON: ', group_concat(event_name SEPARATOR ', '))
FROM information_schema.events WHERE event_schema = 'kontiki_import' AND status = 'ENABLED' AND @@event_scheduler <> 'ON' HAVING count(*) > 0;
SQL
}

# step_definitions <database> [view]...
step_definitions() {
	as_root
	dump_database "$1" --no-data --no-create-info
	[ $# = 1 ] || dump --no-data --skip-triggers -- "$@"
}

# The application's user may have no rights on another database than its own. A trigger fails if its definer may only read.
step_definer() {
	as_root
	ours="BINARY user = BINARY $(literal "$application")"
	accounts="mysql.user WHERE $ours"
	[ "$live" = "$(setting MARIADB_DATABASE MYSQL_DATABASE)" ] || accounts="mysql.db WHERE BINARY $(literal "$live") LIKE db AND host <> '' AND trigger_priv = 'Y'"
	sql <<SQL
SELECT coalesce((SELECT concat(quote(user), '@', quote(host)) FROM $accounts AND user <> '' ORDER BY $ours DESC, 1 LIMIT 1), 'CURRENT_USER');
SQL
}

step_evaluate() { eval "$(cat)"; }

apply() { printf '%s\n' 'SET lock_wait_timeout = 20;' "$1" | sql --database="$live"; }

# A column's default still names its sequence in the temporary database.
repair_defaults() {
	statements=$(apply "SELECT concat('ALTER TABLE \`', replace(table_name, '\`', '\`\`'), '\` ALTER COLUMN \`', replace(column_name, '\`', '\`\`'),
		'\` SET DEFAULT (', replace(column_default, '\`kontiki_import\`.', ''), ');')
		FROM information_schema.columns WHERE table_schema = database() AND column_default LIKE '%val(\`kontiki_import\`.%';") && apply "$statements"
}

count_tables() {
	sql -e "SELECT table_schema, count(*) FROM information_schema.tables WHERE table_schema IN ('kontiki_import', 'kontiki_replaced') AND table_type <> 'VIEW' GROUP BY 1 ORDER BY 1"
}

# renamed follows a failed exchange, because the client can fail after the server has renamed the tables.
renamed() {
	after=$(count_tables) || fail "The previous tables may be in the database kontiki_replaced."
	[ "$after" != "$before" ]
}

# switch requires the SQL in the variables exchange, create_new, revert and create_old. Writes are refused meanwhile, because
# the tables have no triggers.
switch() {
	as_root
	read_only=$(sql -e 'SELECT @@global.read_only')
	automatic=$(sql -e 'SELECT @@global.automatic_sp_privileges') # while it is on, dropping a routine deletes all grants on it
	trap 'sql -e "SET GLOBAL read_only = $read_only, GLOBAL automatic_sp_privileges = $automatic"' EXIT
	trap 'exit 1' HUP
	disconnect "BINARY db = BINARY $(literal "$live")"
	apply 'SET GLOBAL read_only = 1, GLOBAL automatic_sp_privileges = 0;'
	disconnect "BINARY db = BINARY $(literal "$live")"
	finished='DROP TABLE kontiki_replaced.kontiki_switching;'
	apply "CREATE TABLE kontiki_replaced.kontiki_switching (definitions longblob) ENGINE = InnoDB SELECT $(bytes "$create_old") AS definitions;"
	before=$(count_tables)
	if apply "$exchange" || renamed; then
		if repair_defaults && apply "$create_new"; then
			apply "$finished"
			return
		fi
		apply "$revert" || fail "The previous tables could not be put back, and are in the database kontiki_replaced."
	fi
	apply "$create_old" || fail "The previous views, routines, triggers and events could not be put back."
	apply "$finished"
	fail "The database is unchanged."
}

