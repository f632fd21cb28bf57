//go:build faults

package volume

import (
	"context"
	"io"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/systemtest/harness"
)

func TestPostgres17ImportsEveryFormat(t *testing.T) {
	t.Parallel()
	s, older := startPostgres(t, "postgres17"), startPostgres(t, "postgres")
	older.refuses(t, s.pgDump(t, "--format=custom"), "pg_dump --format=plain")
	older.imports(t, s.pgDump(t, ""), 2)
	wantSource(t, older)
	upgrade := older.dump(t)
	testPostgresFormats(t, s)
	s.Database = ""
	s.imports(t, upgrade, 2)
	wantSource(t, s)
}

// withVariables returns a server whose commands see other values of the container's variables.
func (s *dumpServer) withVariables(env ...string) *dumpServer {
	other := &dumpServer{Server: s.Server, container: s.container}
	other.Start = func(ctx context.Context, c api.ExecCommand) (engine.Process, error) {
		c.Env = append(c.Env, env...)
		return s.start(ctx, c)
	}
	return other
}

const mariadbSource = `CREATE DATABASE source; CREATE USER former; GRANT ALL ON source.* TO former; USE source;
CREATE SEQUENCE numbers START WITH 100;
CREATE TABLE orders (id int PRIMARY KEY DEFAULT nextval(numbers), note text, data longblob);
CREATE TABLE items (order_id int, CONSTRAINT belongs FOREIGN KEY (order_id) REFERENCES orders (id));
CREATE TABLE ` + "`old 'log'`" + ` (line text) ENGINE = MyISAM;
INSERT INTO orders (note, data) VALUES ('it''s \\ DEFINER=x@y;\nUSE other;\n😀', repeat(x'00ff27', 3500000)); INSERT INTO items VALUES (100);
DELIMITER //
CREATE DEFINER = former TRIGGER logged AFTER INSERT ON orders FOR EACH ROW BEGIN INSERT INTO ` + "`old 'log'`" + ` VALUES (new.note); END //
CREATE DEFINER = former FUNCTION who() RETURNS text BEGIN /* it's; me */ RETURN current_user(); END //
CREATE DEFINER = former VIEW totals AS SELECT count(*) AS n, who() AS who FROM orders //
CREATE DEFINER = former VIEW a_summary AS SELECT n FROM totals //
CREATE DEFINER = former EVENT tidy ON SCHEDULE EVERY 1 DAY DO DELETE FROM items WHERE 0 //
SET sql_mode = NO_BACKSLASH_ESCAPES //
CREATE DEFINER = former PROCEDURE slash() SELECT '\' //
`

func TestMariaDBDumpsAndImports(t *testing.T) {
	t.Parallel()
	s := startDumpServer(t, fsm.EngineMariaDB, "mariadb", "healthcheck.sh --connect --innodb_initialized",
		[]string{"MARIADB_ROOT_PASSWORD_FILE=/etc/hostname", "MYSQL_USER=app", "MYSQL_PASSWORD=it's $ecret", "MARIADB_DATABASE=shop"})
	const root = `export MYSQL_PWD="$(cat /etc/hostname)"; `
	s.sh(t, root+"mariadb --default-character-set=utf8mb4 --comments <<'SQL'\n"+mariadbSource+"SQL\n")
	foreign := s.sh(t, root+"mariadb-dump --default-character-set=utf8mb4 --routines --events --add-drop-database --databases source")
	several := s.sh(t, root+"mariadb-dump --no-data --databases source shop")
	s.sh(t, root+"mariadb -e 'DROP DATABASE source; DROP USER former'")
	check := func(t *testing.T) {
		t.Helper()
		s.want(t, "SELECT id, note, length(data) FROM orders; SELECT * FROM totals, a_summary; CALL slash(); SELECT event_name, definer FROM information_schema.events;"+
			"BEGIN; INSERT INTO orders (note) VALUES ('new'); SELECT count(*) > 0 FROM `old 'log'` WHERE line = 'new'; ROLLBACK;"+
			"SELECT unique_constraint_schema FROM information_schema.referential_constraints; SELECT @@read_only, @@global.max_allowed_packet",
			`100 it's \\ DEFINER=x@y;\nUSE other;\n😀 10500000 1 app@% 1 \\ tidy app@% 1 shop 0 16777216`)
		if left := s.sh(t, root+`mariadb -NBe "SHOW DATABASES LIKE 'kontiki%'; SHOW DATABASES LIKE 'source'; SELECT user FROM mysql.user WHERE user LIKE 'kontiki%'"`); left != "" {
			t.Errorf("the import has left %s", left)
		}
	}
	s.imports(t, gzipped(foreign), 4)
	check(t)

	s.sh(t, root+"mariadb -e 'CREATE USER caller; GRANT EXECUTE ON PROCEDURE shop.slash TO caller'")
	own := s.dump(t)
	if !strings.Contains(s.log.String(), "do not use InnoDB: old 'log'") {
		t.Error("there is no warning about the MyISAM table")
	}
	s.ask(t, "DELETE FROM items; DELETE FROM orders; CREATE TABLE later (a int); CREATE VIEW later_view AS SELECT 1; CREATE TRIGGER later BEFORE INSERT ON later FOR EACH ROW SET @a = 1")
	s.sh(t, `MYSQL_PWD=$MYSQL_PASSWORD mariadb -uapp shop -e 'BEGIN; SELECT * FROM orders; DO sleep(600)' >/dev/null 2>&1 &`)
	s.imports(t, own, 4)
	check(t)
	if s.want(t, "SHOW TABLES LIKE 'later%'", ""); s.protected != 1 {
		t.Errorf("%d snapshots were requested, want 1", s.protected)
	}

	for _, c := range [][2]string{
		{own[:len(own)/2], "ends in the middle of a statement"},
		{own[:strings.LastIndex(own, "-- Dump completed")], "without its last line"},
		{several, "several databases"},
		{"CREATE TABLE a (a int);\nCREATE TABLE a (a int);", "at line 2"},
		{"CREATE TABLE a (a int); DELETE FROM shop.items;", "only its own database"},
		{"CREATE TABLE a (a int);\nsystem touch /tmp/ran\n;", "SQL syntax"},
		{"CREATE TABLE a (a text) COLLATE utf8mb4_0900_ai_ci;", "replace the collation"},
		{"DROP DATABASE shop;", "the dump is empty"},
		{"PGDMP", "the service runs mariadb"},
	} {
		s.refuses(t, c[0], c[1])
	}
	// A table in the way makes the switch fail after it has dropped the views, routines and triggers.
	_, err := s.Import(t.Context(), true, func() (io.Reader, error) { return strings.NewReader("CREATE TABLE orders (a int);"), nil }, func(context.Context) error {
		s.sh(t, root+`mariadb -e "CREATE TABLE kontiki_replaced.items (a int)"`)
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "The database is unchanged") {
		t.Errorf("got %v, want a failed switch", err)
	}
	check(t)
	// A trigger in the way makes it fail after it has exchanged the tables.
	racing := s.withVariables()
	racing.Start = func(ctx context.Context, c api.ExecCommand) (engine.Process, error) {
		if strings.HasSuffix(c.Args[2], `step_evaluate "$@"`) {
			s.ask(t, "CREATE TABLE late (a int); CREATE TRIGGER late BEFORE INSERT ON late FOR EACH ROW SET @a = 1")
		}
		return s.start(ctx, c)
	}
	_, err = racing.tryImport(t.Context(), true, strings.NewReader("CREATE TABLE orders (a int); CREATE TRIGGER late BEFORE INSERT ON orders FOR EACH ROW SET @a = 2;"))
	if err == nil || !strings.Contains(err.Error(), "The database is unchanged") {
		t.Errorf("got %v, want a failed switch", err)
	}
	s.ask(t, "DROP TABLE late")
	check(t)
	if got := s.sh(t, "mariadb -ucaller -NBr shop -e 'CALL slash(); SELECT @@automatic_sp_privileges'"); got != "\\\n1\n" {
		t.Errorf("got %q as a user with a grant on the procedure", got)
	}

	// A client that fails after the exchange must not make the switch discard the previous tables as unused.
	lost := s.withVariables()
	lost.Start = func(ctx context.Context, c api.ExecCommand) (engine.Process, error) {
		c.Args[2] = strings.Replace(c.Args[2], `step_evaluate "$@"`, `eval "$(sed '$s/^switch$/exchange="$exchange invalid;"; switch/')"`, 1)
		return s.start(ctx, c)
	}
	lost.imports(t, own, 4)
	check(t)

	// A switch that ends after the exchange leaves the previous tables, and no import removes them.
	interrupted := s.withVariables()
	interrupted.Start = func(ctx context.Context, c api.ExecCommand) (engine.Process, error) {
		c.Args[2] = strings.Replace(c.Args[2], `step_evaluate "$@"`, `repair_defaults() { exit 1; }; step_evaluate "$@"`, 1)
		return s.start(ctx, c)
	}
	if _, err := interrupted.tryImport(t.Context(), true, strings.NewReader("CREATE TABLE orders (a int);")); err == nil {
		t.Error("the interrupted switch has succeeded")
	}
	s.refuses(t, own, "kontiki_replaced may hold the previous tables")
	if s.dump(t); !strings.Contains(s.log.String(), "triggers and events may be missing") {
		t.Error("a dump does not warn of the unfinished switch")
	}
	if got := s.sh(t, root+"mariadb -NBre 'SELECT definitions FROM kontiki_replaced.kontiki_switching'"); !strings.Contains(got, "PROCEDURE `slash`") {
		t.Errorf("the previous definitions are %q", got)
	}
	if got := s.sh(t, root+"mariadb -NBe 'SELECT id FROM kontiki_replaced.orders; DROP DATABASE kontiki_replaced'"); got != "100\n" {
		t.Errorf("the previous table has %q", got)
	}
	s.CheckProtect = func(directory string) error {
		s.sh(t, "test -d "+directory+"/mysql")
		return nil
	}
	s.imports(t, own, 4)

	withoutRoot := s.withVariables("MARIADB_ROOT_PASSWORD=wrong")
	withoutRoot.refuses(t, own, "requires the password of root")
	s.imports(t, withoutRoot.dump(t), 4)
	check(t)
	if err := s.withVariables("MARIADB_ROOT_PASSWORD=wrong", "MARIADB_PASSWORD=wrong").Dump(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), "Access denied") {
		t.Errorf("got %v for a wrong password", err)
	}

	s.ask(t, "CREATE TABLE lossy (mood enum('😀', 'none'), weight float, price float(10, 2)); INSERT INTO lossy (mood) VALUES ('😀'), ('😀'), ('😀'), ('😀'); CREATE VIEW moods AS SELECT * FROM lossy")
	s.log.Reset()
	lossy := s.dump(t)
	s.wantWarnings(t, "do not use InnoDB", "loses those values: lossy.mood\n", "six significant digits: lossy.weight\n")
	s.imports(t, lossy, 5)
	s.wantWarnings(t, "'mood' at row 1", "'mood' at row 2", "'mood' at row 3", "--event-scheduler")
}

func TestMariaDBImportsAfterOrdinaryMistakes(t *testing.T) {
	t.Parallel()
	s := startDumpServer(t, fsm.EngineMariaDB, "mariadb", "healthcheck.sh --connect --innodb_initialized",
		[]string{"MARIADB_ROOT_PASSWORD=root", "MARIADB_USER=app", "MARIADB_PASSWORD=app", "MARIADB_DATABASE=shop"})
	const objects = "CREATE TABLE orders (a int); CREATE TABLE items (a int); CREATE VIEW `all orders` AS SELECT a FROM orders;" +
		"CREATE TRIGGER shop.t BEFORE INSERT ON shop.orders FOR EACH ROW SET NEW.a = 7;"
	const use = "INSERT INTO orders VALUES (1); SELECT * FROM `all orders`"
	s.ask(t, objects)
	good := s.dump(t)
	s.ask(t, "DROP TABLE orders")
	if s.dump(t); !strings.Contains(s.log.String(), "omitting the view all orders") {
		t.Error("there is no warning about the invalid view")
	}
	s.imports(t, good, 2)
	s.want(t, use, "7")

	s.sh(t, `mariadb -proot -e 'CREATE DATABASE reports; CREATE USER reporter; GRANT ALL ON reports.* TO reporter; CREATE USER analyst; GRANT SELECT ON reports.* TO analyst'`)
	s.withVariables("KONTIKI_SELECTED_DATABASE=reports").imports(t, good, 2)
	if got := s.sh(t, "mariadb -proot -NB reports -e '"+use+"; SELECT definer FROM information_schema.triggers WHERE trigger_schema = database()'"); got != "7\nreporter@%\n" {
		t.Errorf("the other database returns %q", got)
	}
}

func TestRedisDumpsAndImports(t *testing.T) {
	t.Parallel()
	for name, command := range map[string][]string{
		"append-only": {"redis-server", "--appendonly", "yes", "--requirepass", "it's $ecret", "--port", "7000", "--repl-diskless-sync-delay", "0"},
		"RDB only":    {"sh", "-c", `exec redis-server --port 7000 --requirepass "$SECRET"`},
	} {
		t.Run(name, func(t *testing.T) {
			const ready = "redis-cli -p 7000 ping | grep NOAUTH"
			s := startDumpServer(t, fsm.EngineRedis, "redis", ready, []string{"SECRET=hunter2"}, command...)
			s.ask(t, "SET a 1\nHSET h f v\nSET expiring 1 EX 9999\nSELECT 3\nRPUSH l x y\n")
			for key, maxBytes := range map[string]int{"background": 1, "blocking": 0} {
				s.ask(t, "SET "+key+" 1")
				if _, err := s.SaveRedis(t.Context(), maxBytes); err != nil {
					t.Error(err)
				}
				s.sh(t, "grep -rq "+key+" .")
				s.ask(t, "DEL "+key)
			}
			own := s.dump(t)
			s.ask(t, "SET a 2\nSET later 1\nCONFIG SET masterauth kept")
			s.refuses(t, own[:len(own)-12], "the file is incomplete")
			s.refuses(t, strings.Replace(own, "expiring", "expirinG", 1), "CRC error")
			s.refuses(t, "REDIS0099"+own[9:], "from a newer server")
			s.refuses(t, "SET a 1", "specify an RDB file")
			if name == "append-only" {
				s.refuses(t, s.sh(t, "cat appendonlydir/*.rdb"), "append-only file")
			}
			wrong := s.withVariables("KONTIKI_REDIS_PASSWORD=wrong", "SECRET=wrong")
			if wrong.refuses(t, own, "NOAUTH"); wrong.Dump(t.Context(), io.Discard) == nil {
				t.Error("dumped with a wrong password")
			}
			if unsaved, err := wrong.SaveRedis(t.Context(), 0); unsaved || err == nil {
				t.Errorf("with a wrong password, a save returned %t, %v", unsaved, err)
			}
			s.ask(t, "SETRANGE large 8000000 x")
			large := s.dump(t)
			s.ask(t, "DEL large\nCONFIG SET maxmemory 6mb maxmemory-policy allkeys-lru")
			if _, err := s.tryImport(t.Context(), true, strings.NewReader(large)); err == nil || !strings.Contains(err.Error(), "maxmemory is 6291456 bytes") {
				t.Errorf("got %v for a dump that exceeds maxmemory", err)
			}
			_, err := s.Import(t.Context(), true, func() (io.Reader, error) { return strings.NewReader(own), nil }, func(context.Context) error {
				s.sh(t, "rm -r /tmp/kontiki-import") // as a stop and a start do
				return nil
			})
			if err == nil || !strings.Contains(err.Error(), "the container was replaced") {
				t.Errorf("got %v without the loaded dump", err)
			}
			s.want(t, "GET a", "2")

			var directory string
			s.CheckProtect = func(d string) error { directory = d; return nil }
			result, err := s.Import(t.Context(), true, func() (io.Reader, error) { return strings.NewReader(gzipped(own)), nil }, func(context.Context) error {
				s.sh(t, "grep -rq later "+directory) // a snapshot would have the newest key
				return nil
			})
			if err != nil || result.Count != 4 {
				t.Fatalf("got %+v, %v", result, err)
			}
			s.want(t, "CONFIG GET masterauth", "masterauth kept")
			if role := s.ask(t, "ROLE"); !strings.HasPrefix(role, "master ") { // the replication offset follows
				t.Errorf("the role is %q", role)
			}
			s.await(t, "! redis-cli -p 16380 ping && [ ! -e /tmp/kontiki-import ]")
			harness.DockerFields(t, "kill", s.container)
			harness.DockerFields(t, "start", s.container)
			s.await(t, ready)
			s.want(t, "GET a\nHGET h f\nEXISTS later\nPERSIST expiring\nSELECT 3\nLRANGE l 0 -1", "1 v 0 1 OK x y")
		})
	}
}

func TestARedisThatRefusesToReplicateIsDumped(t *testing.T) {
	t.Parallel()
	s := startDumpServer(t, fsm.EngineRedis, "redis", "redis-cli ping | grep PONG", nil, "redis-server", "--save", "")
	s.ask(t, "SET a 1\nACL SETUSER default -sync")
	if err := s.Dump(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), "NOPERM") {
		t.Errorf("got %v without persistence, want the server's refusal", err)
	}
	s.sh(t, "[ ! -e dump.rdb ]") // a restart would load it
	for key, setting := range map[string]string{"saved": "save '3600 1'", "appended": "appendonly yes"} {
		s.ask(t, "CONFIG SET appendonly no save ''\nCONFIG SET "+setting+"\nSET "+key+" 1")
		own := s.dump(t)
		s.ask(t, "FLUSHALL")
		if _, err := s.tryImport(t.Context(), true, strings.NewReader(own)); err != nil {
			t.Fatal(err)
		}
		s.want(t, "GET a\nGET "+key, "1 1")
	}
	s.sh(t, "redis-cli config set lua-time-limit 1; redis-cli eval 'while true do end' 0 >/dev/null 2>&1 &")
	s.await(t, "redis-cli ping | grep BUSY")
	if unsaved, err := s.SaveRedis(t.Context(), 0); !unsaved {
		t.Errorf("a busy server is not reported as unsaved: %v", err)
	}
}

func TestARedisThatIgnoresItsDumpDoesNotOverwriteIt(t *testing.T) {
	t.Parallel()
	const ready = "redis-cli ping | grep PONG"
	s := startDumpServer(t, fsm.EngineRedis, "redis", ready, nil, "sh", "-c", "touch /tmp/conf; exec redis-server /tmp/conf --dir /data")
	restart := func(appendonly string, ignored int) {
		t.Helper()
		s.sh(t, "echo appendonly "+appendonly+" >/tmp/conf")
		harness.DockerFields(t, "restart", s.container)
		s.await(t, ready)
		if got, err := s.IgnoredKeys(t.Context()); got != ignored || err != nil {
			t.Fatalf("with appendonly %s, %d keys are ignored, want %d: %v", appendonly, got, ignored, err)
		}
	}
	s.ask(t, "SET a 1\nSET b 2")
	restart("yes", 2)
	restart("no", 0)
	s.want(t, "GET a", "1")
	s.ask(t, "CONFIG SET appendonly yes")
	s.await(t, "[ $(redis-cli info persistence | grep -cE '^aof_rewrite_(in_progress|scheduled):0') = 2 ]")
	restart("yes", 0)
	s.want(t, "GET b", "2")
	s.ask(t, "FLUSHALL")
	restart("yes", 0)
}

func TestMariaDBBesideOtherDatabases(t *testing.T) {
	t.Parallel()
	s := startDumpServer(t, fsm.EngineMariaDB, "mariadb", "healthcheck.sh --connect --innodb_initialized",
		[]string{"MARIADB_ROOT_PASSWORD=root", "MARIADB_USER=app", "MARIADB_PASSWORD=app", "MARIADB_DATABASE=shop"})
	s.ask(t, "CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE audit (a int); CREATE TRIGGER t AFTER INSERT ON orders FOR EACH ROW INSERT INTO shop.audit VALUES (1);"+
		"CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DO DELETE FROM audit")
	s.sh(t, `mariadb -proot -e 'CREATE DATABASE scratch; CREATE DATABASE billing; CREATE TABLE billing.invoices (id int, FOREIGN KEY (id) REFERENCES shop.orders (id))'`)
	own := s.dump(t)
	s.wantWarnings(t, "using only the database shop; the server also has billing")
	s.refuses(t, own, "a foreign key of the table billing.invoices")
	s.Database = "scratch"
	s.imports(t, own, 2)
	s.wantWarnings(t, "refers to shop.audit", "--event-scheduler=ON: tidy")
}
