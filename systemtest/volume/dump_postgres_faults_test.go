//go:build faults

package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// startPostgres starts a server whose database belongs to a role that is not a superuser, as after kontiki db add. The database
// "source" has the objects of another host's application.
func startPostgres(t *testing.T, image string) *dumpServer {
	t.Helper()
	s := startDumpServer(t, fsm.EnginePostgres, image, "pg_isready -h 127.0.0.1 -p 5433", []string{"POSTGRES_PASSWORD=hunter2", "POSTGRES_INITDB_ARGS=--no-sync",
		"KONTIKI_DATABASE_USER=app", "KONTIKI_DATABASE_PASSWORD=secret", "KONTIKI_DATABASE_NAME=the shop"}, "postgres", "-p", "5433", "-c", "fsync=off", "-c", "wal_level=logical")
	s.ask(t, `CREATE ROLE app LOGIN; CREATE DATABASE "the shop" OWNER app; ALTER DATABASE "the shop" SET work_mem = '7MB'; REVOKE ALL ON DATABASE "the shop" FROM PUBLIC;
		CREATE ROLE former; CREATE ROLE reader; CREATE DATABASE source OWNER former;
		\connect source
		CREATE SCHEMA heroku_ext; GRANT USAGE ON SCHEMA heroku_ext TO PUBLIC; CREATE EXTENSION citext SCHEMA heroku_ext; CREATE EXTENSION dblink;
		CREATE SCHEMA _heroku; CREATE FUNCTION _heroku.validate() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not on Heroku'; END $$;
		CREATE EVENT TRIGGER validate_extension ON ddl_command_end WHEN TAG IN ('CREATE EXTENSION') EXECUTE FUNCTION _heroku.validate();
		CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN END $$; CREATE EVENT TRIGGER note ON sql_drop EXECUTE FUNCTION note();
		SET ROLE former;
		CREATE TABLE orders (id serial PRIMARY KEY, email heroku_ext.citext UNIQUE, note text);
		INSERT INTO orders (email, note) SELECT n || '@Example.com', md5(n::text) FROM generate_series(1, 3000) n;
		CREATE TABLE lines (line text); INSERT INTO lines VALUES ('GRANT ALL ON x TO y;'), ('\.'), (E'it''s\nREVOKE ALL;\n\\connect other'), ('äö€');
		CREATE FUNCTION share() RETURNS text LANGUAGE sql SECURITY DEFINER AS $body$
GRANT SELECT ON orders TO PUBLIC;
SELECT current_user::text $body$;
		CREATE FUNCTION twice(n int) RETURNS int BEGIN ATOMIC SELECT 1; SELECT n * 2; END;
		CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders; SELECT lo_from_bytea(4711, 'large');
		GRANT SELECT ON orders TO reader; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
		RESET ROLE; CREATE PROCEDURE "it's $$"(INOUT n int) LANGUAGE sql AS 'SELECT 1'; REVOKE ALL ON PROCEDURE "it's $$" FROM PUBLIC;
		REVOKE ALL ON FUNCTION share, dblink_get_connections, pg_sleep_for FROM PUBLIC; GRANT ALL ON FUNCTION share, pg_sleep_for TO reader;`, asSuperuser("postgres")...)
	return s
}

func asSuperuser(database string) []string { return []string{"-U", "postgres", "-d", database} }

func (s *dumpServer) pgDump(t *testing.T, options string) string {
	t.Helper()
	return s.sh(t, "pg_dump -p 5433 -U postgres source "+options)
}

// wantSource checks that the application can use and change everything from the database "source".
func wantSource(t *testing.T, s *dumpServer) {
	t.Helper()
	s.want(t, `SELECT current_user, rolsuper FROM pg_roles WHERE rolname = current_user; SHOW work_mem; SELECT has_database_privilege('public', current_database(), 'CONNECT');
		SELECT id FROM orders WHERE email = '7@EXAMPLE.COM'; SELECT * FROM totals; SELECT share(), twice(2), convert_from(lo_get(4711), 'UTF8'); SELECT * FROM lines;
		SELECT extname, extowner::regrole FROM pg_extension ORDER BY 1; SELECT DISTINCT proowner::regrole FROM pg_proc WHERE proname LIKE 'dblink%';
		SELECT evtname FROM pg_event_trigger; SELECT count(*) FROM pg_database WHERE datname LIKE 'kontiki%'; SELECT count(*) FROM pg_roles WHERE rolname LIKE 'kontiki%';
		BEGIN; ALTER TABLE orders ADD paid bool; INSERT INTO orders DEFAULT VALUES RETURNING id > 3000; CREATE EXTENSION hstore; REFRESH MATERIALIZED VIEW totals; ROLLBACK;`,
		`app|f 7MB f 7 3000 app|4|large GRANT ALL ON x TO y; \. it's REVOKE ALL; \connect other äö€ citext|app dblink|postgres plpgsql|postgres postgres note 0 0 t`)
	s.want(t, `SELECT DISTINCT proname, has_function_privilege('public', oid, 'EXECUTE'), has_function_privilege(oid, 'EXECUTE') FROM pg_proc
		WHERE proname IN ('dblink_connect_u', 'dblink_get_connections', 'it''s $$', 'pg_read_file', 'pg_sleep_for', 'share', 'twice') ORDER BY 1`,
		"dblink_connect_u|f|f dblink_get_connections|f|t it's $$|f|t pg_read_file|f|f pg_sleep_for|f|t share|f|t twice|t|t")
}

func TestPostgresImportsEveryFormat(t *testing.T) {
	t.Parallel()
	testPostgresFormats(t, startPostgres(t, "postgres"))
}

func testPostgresFormats(t *testing.T, s *dumpServer) {
	plain := s.pgDump(t, "")
	files := [][2]string{
		{"custom", s.pgDump(t, "--format=custom")},
		{"tar and gzip", gzipped(s.pgDump(t, "--format=tar"))},
		{"without heroku_ext, from version 17", "\xef\xbb\xbf" + strings.NewReplacer("CREATE SCHEMA heroku_ext;", "", "SET lock_timeout", "SET transaction_timeout").Replace(plain)},
		{"clean and inserts", s.pgDump(t, "--clean --rows-per-insert=500 --use-set-session-authorization")},
		{"written through a terminal", strings.ReplaceAll(plain, "\n", "\r\n")},
		{"create", s.pgDump(t, "--clean --create")},
	}
	s.ask(t, "DROP DATABASE source; DROP ROLE former, reader; CREATE DATABASE source;", asSuperuser("postgres")...)
	for i, file := range files {
		t.Run(file[0], func(t *testing.T) {
			s.imports(t, file[1], 2)
			if wantSource(t, s); s.protected != i {
				t.Errorf("%d snapshots were requested, want one for each import over data", s.protected)
			}
		})
	}
	s.want(t, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'", "0", asSuperuser("source")...)
	t.Run("our own dump, while clients reconnect", func(t *testing.T) {
		own := s.dump(t)
		s.ask(t, "DELETE FROM orders; CREATE TABLE later ()")
		s.sh(t, `touch /tmp/connect; (while [ -e /tmp/connect ]; do psql -p 5433 -U app 'the shop' -c 'SELECT pg_sleep(600)' || true; done) >/dev/null 2>&1 &`)
		s.imports(t, own, 2)
		s.sh(t, "rm /tmp/connect")
		wantSource(t, s)
	})
	t.Run("a replication slot is refused", func(t *testing.T) {
		s.ask(t, "SELECT pg_create_logical_replication_slot('changes', 'pgoutput')", "-U", "postgres")
		s.refuses(t, plain, "pg_drop_replication_slot('changes')")
		s.ask(t, "SELECT pg_drop_replication_slot('changes')", "-U", "postgres")
	})
	t.Run("revocations that name another server's objects", func(t *testing.T) {
		s.imports(t, `CREATE FUNCTION f() RETURNS int RETURN 1; REVOKE EXECUTE ON FUNCTION f FROM anon, public; REVOKE ALL ON FUNCTION f() FROM rdsadmin;
			REVOKE ALL ON FUNCTION pg_catalog.missing() FROM PUBLIC; REVOKE ALL ON FUNCTION auth.uid() FROM PUBLIC; REVOKE ALL ON FUNCTION f(missing) FROM PUBLIC;`, 0)
		s.want(t, "SELECT f(), has_function_privilege('public', 'f()', 'EXECUTE')", "1|f")
	})
	t.Run("the locale provider is kept, and the owner's search path is ignored", func(t *testing.T) {
		s.ask(t, "CREATE DATABASE icu OWNER app TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-u-kn'", asSuperuser("postgres")...)
		s.Database = "icu"
		s.ask(t, `CREATE FUNCTION trap() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RAISE 'called by %', current_user; END $$;
			CREATE VIEW public.pg_largeobject_metadata AS SELECT WHERE trap(); ALTER DATABASE icu SET search_path = public, pg_catalog`)
		s.imports(t, `CREATE TABLE t AS SELECT unnest(ARRAY['a10', 'a9']) AS v;
			CREATE TABLE loading AS SELECT datdba::regrole::text, datconnlimit FROM pg_database WHERE datname = current_database();`, 2)
		s.want(t, "SELECT v FROM t ORDER BY v; TABLE loading; SELECT datdba::regrole, datconnlimit FROM pg_database WHERE datname = 'icu'", "a9 a10 kontiki_import|0 app|-1")
	})
	t.Run("settings that an extension makes are merged", func(t *testing.T) {
		s.imports(t, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %1$I SET search_path = topology; ALTER DATABASE %1$I SET work_mem = 64', current_database()); END $$;
			CREATE TABLE t (); CREATE TABLE u ();`, 2)
		s.want(t, "SHOW search_path; SHOW work_mem", "public, pg_catalog 64kB")
	})
	t.Run("the dump's event triggers do not fail the import", func(t *testing.T) {
		s.imports(t, `CREATE TABLE log (tag text); CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log VALUES (tg_tag); END $$;
			CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit();`, 1)
		s.want(t, "CREATE TABLE later (); TABLE log", "CREATE TABLE")
	})
	t.Run("data that a snapshot would not restore", func(t *testing.T) {
		s.sh(t, "install -d -o postgres /tmp/fast")
		s.ask(t, "CREATE TABLESPACE fast LOCATION '/tmp/fast'; CREATE UNLOGGED TABLE sessions ()", "-U", "postgres")
		var checked []string
		s.CheckProtect = func(directory string) error { checked = append(checked, directory); return nil }
		defer func() { s.CheckProtect = nil }()
		if s.imports(t, "CREATE TABLE t ();", 1); len(checked) != 2 || checked[1] != "/tmp/fast" || !strings.Contains(s.log.String(), "unlogged tables, such as public.sessions") {
			t.Errorf("checked %q, and logged %s", checked, s.log.String())
		}
	})
	t.Run("the database postgres is named only if it is in use", func(t *testing.T) {
		s.Database = ""
		for _, want := range []string{"has icu, source.", "has icu, postgres, source."} {
			if s.dump(t); !strings.Contains(s.log.String(), want) {
				t.Errorf("want %q in %s", want, s.log.String())
			}
			s.ask(t, "CREATE TABLE IF NOT EXISTS jobs ()", asSuperuser("postgres")...)
		}
	})
	t.Run("the database postgres, and an open transaction", func(t *testing.T) {
		s.Database = "postgres"
		s.imports(t, "BEGIN; CREATE TABLE t AS SELECT 1;", 1)
		if s.want(t, "TABLE t", "1", "-U", "postgres"); !strings.Contains(s.log.String(), "cannot be checked for completeness") {
			t.Error("there is no warning")
		}
	})
}

// This test arms faults in its own process, so it does not run in parallel.
func TestFailedPostgresImportsChangeNothing(t *testing.T) {
	s := startPostgres(t, "postgres")
	plain, custom := s.pgDump(t, ""), s.pgDump(t, "--format=custom")
	s.ask(t, "CREATE TABLE precious AS SELECT 42")
	damaged := []byte(gzipped(custom))
	damaged[len(damaged)-6]++
	for _, c := range [][2]string{
		{plain[:len(plain)/2], "ends in the middle of a table's rows"},
		{plain[:strings.Index(plain, "ALTER TABLE ONLY public.orders\n")], "without its last line"},
		{custom[:len(custom)-1000], "the file is incomplete"},
		{strings.ReplaceAll(custom, "\n", "\r\n"), "failed to read the dump"},
		{string(damaged), "invalid checksum"},
		{"PGDMP\x01\x63\x00" + custom[8:], "the dump is from a newer PostgreSQL"},
		{"CREATE TABLE a ();\nGRANT ALL\nON a TO nobody;\nCREATE TABLE a ();\nCREATE TABLE b ();", `:4: ERROR:  relation "a" already exists`},
		{"CREATE EXTENSION missing;", "use an image that includes the extension"},
		{s.sh(t, "pg_dump -p 5433 -U postgres template1"), "the dump is empty"},
		{s.sh(t, "pg_dumpall -p 5433 -U postgres --globals-only"), "instead of pg_dumpall"},
		{"REDIS0010", "the service runs postgres"},
	} {
		s.refuses(t, c[0], c[1])
	}
	if _, err := s.Import(t.Context(), false, nil, nil); errs.From(err).Field != "replace" {
		t.Errorf("got %v, want a request for confirmation", err)
	}
	broken := errors.New("broken connection")
	s.CheckProtect = func(directory string) error {
		s.sh(t, "test -f "+directory+"/PG_VERSION")
		return broken
	}
	if _, err := s.Import(t.Context(), true, nil, nil); !errors.Is(err, broken) {
		t.Errorf("got %v, want a refusal before the dump is opened", err)
	}
	s.CheckProtect = nil
	if _, err := s.tryImport(t.Context(), true, io.MultiReader(strings.NewReader(plain), iotest.ErrReader(broken))); !errors.Is(err, broken) {
		t.Errorf("got %v, want %v", err, broken)
	}
	s.sh(t, `printf '#!/bin/sh\n[ -e /tmp/full ] && echo 1 1000 4096 || exec /usr/bin/stat "$@"' >/usr/local/bin/stat; chmod +x /usr/local/bin/stat`)
	s.refuses(t, "COPY (SELECT) TO '/tmp/full';\nSELECT pg_sleep(600);", "not enough disk space")
	s.sh(t, "rm /tmp/full")
	s.LowDisk = func(context.Context) string { return "n3" }
	s.refuses(t, "SELECT pg_sleep(600);", "on node n3, which has a copy of the database")
	s.LowDisk = nil
	const small = "CREATE TABLE imported AS SELECT 1;"
	open := func() (io.Reader, error) { return strings.NewReader(small), nil }
	if _, err := s.Import(t.Context(), true, open, func(context.Context) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v, want the snapshot's error", err)
	}
	fail := func(point string) {
		dir := t.TempDir()
		err := fault.Arm(point+"=error", dir)
		if err == nil {
			_, err = s.tryImport(t.Context(), true, strings.NewReader(small))
		}
		if _, fired := os.Stat(filepath.Join(dir, point+".fired")); !errors.Is(err, fault.ErrInjected) || errors.Join(fired, fault.Arm("", "")) != nil {
			t.Errorf("%s: got %v, %v", point, err, fired)
		}
	}
	fail("database.import.load.before")
	fail("database.import.load.after")
	fail("database.import.switch.before")
	s.want(t, "TABLE precious; SELECT count(*) FROM pg_database WHERE datname LIKE 'kontiki%'", "42 0")
	fail("database.import.switch.after")
	s.want(t, "TABLE imported; SELECT to_regclass('precious')", "1")

	s.Database = "missing"
	if err := s.Dump(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), `database "missing" does not exist`) {
		t.Errorf("got %v", err)
	}
	if out, err := s.exec(s.Shell(api.ExecCommand{Args: []string{"-c", "SELECT 1"}})).CombinedOutput(); err == nil {
		t.Errorf("the shell printed %s", out)
	}
}

// wantWarnings checks the warnings since the last call.
func (s *dumpServer) wantWarnings(t *testing.T, want ...string) {
	t.Helper()
	got := s.log.String()
	s.log.Reset()
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("no warning has %q", text)
		}
	}
	if n := strings.Count(got, "warning:") - strings.Count(got, "checked for completeness"); n != len(want) {
		t.Errorf("got %d warnings, want %d:\n%s", n, len(want), got)
	}
}

func TestPostgresWarnsOfWhatADumpOrImportOmits(t *testing.T) {
	t.Parallel()
	s := startPostgres(t, "postgres")
	s.dump(t)
	s.wantWarnings(t, "using only the database the shop; the server also has source")
	s.Database = "the shop"
	s.imports(t, s.pgDump(t, ""), 2)
	s.wantWarnings(t)
	s.imports(t, `CREATE SCHEMA sales; CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions;
		CREATE TABLE sales.orders (); ALTER TABLE sales.orders ENABLE ROW LEVEL SECURITY;`, 1)
	s.wantWarnings(t, `ALTER DATABASE "the shop" SET search_path = "$user", public, heroku_ext, extensions, sales`, "ALTER TABLE sales.orders FORCE ROW LEVEL SECURITY")
	s.imports(t, "CREATE SCHEMA _timescaledb_catalog; CREATE TABLE _timescaledb_catalog.hypertable AS SELECT 1 AS id;", 1)
	s.log.Reset()
	s.dump(t)
	s.wantWarnings(t, "cannot load a dump that has hypertables")
}

func TestPostgresImportsIgnoreTheSuperusersSettings(t *testing.T) {
	t.Parallel()
	s := startPostgres(t, "postgres")
	s.ask(t, "ALTER ROLE postgres SET idle_session_timeout = '1h'; ALTER ROLE postgres SET default_transaction_read_only = on", asSuperuser("postgres")...)
	s.imports(t, "CREATE TABLE seen AS SELECT current_setting('idle_session_timeout');", 1)
	s.want(t, "SELECT * FROM seen", "0")
}

// With their indexes and sequences, these tables need more locks than one transaction can hold.
func TestPostgresImportsThousandsOfTables(t *testing.T) {
	t.Parallel()
	const tables = 3000
	var dump strings.Builder
	for n := range tables {
		fmt.Fprintf(&dump, "CREATE TABLE t%d (id serial PRIMARY KEY, name text UNIQUE);\n", n)
	}
	s := startPostgres(t, "postgres")
	s.imports(t, dump.String(), tables)
	s.want(t, "SELECT DISTINCT relowner::regrole FROM pg_class WHERE relnamespace = 'public'::regnamespace", "app")
}
