package dump

import (
	"bufio"
	"context"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// rewritten returns a script after the rewrite, without the final commit.
func rewritten(isMariaDB, marked bool, script string) (string, error) {
	var out strings.Builder
	var err error
	if r := bufio.NewReaderSize(strings.NewReader(script), 128); isMariaDB {
		_, err = rewriteMariaDB(&out, r, marked, "app")
	} else {
		err = rewritePostgres(&out, r, marked)
	}
	text := strings.TrimSuffix(out.String(), "\n")
	return text[:max(0, strings.LastIndex(text, "\n"))], err
}

// In these scripts, the parts between « and » are omitted, apart from their line breaks.
var postgresScripts = []string{
	"CREATE TABLE t (); «ALTER TABLE public.t OWNER TO \"old; one\";» «GRANT ALL\nON t TO x;» SELECT 1;",
	"ALTER TABLE pets RENAME COLUMN owner TO owner_id; alter table pets rename owner to o; ALTER TYPE t RENAME ATTRIBUTE /* a */ owner TO o;",
	"«ALTER SCHEMA rename OWNER TO x;»«ALTER TABLE public.rename OWNER TO x;»«alter function f(a int, b int) owner to x;»",
	"ALTER TABLE pets ADD UNIQUE (name)«, OWNER TO app»; ALTER TABLE pets ADD a text DEFAULT 'a'«, -- last\n owner to \"a, b\"\n»;",
	"«revoke all on t from x;»«ALTER DEFAULT PRIVILEGES FOR ROLE x GRANT ALL ON TABLES TO y;»«SET SESSION AUTHORIZATION 'x';»",
	"«DROP DATABASE shop;»\n«CREATE DATABASE shop;»\n«\\connect shop\n»«\\restrict abc\n»«CREATE ROLE x;»CREATE USER MAPPING FOR public SERVER s;",
	"«SET transaction_timeout = 0;» SET statement_timeout = 0; «CREATE SUBSCRIPTION s CONNECTION 'host=old' PUBLICATION p;»",
	"«CREATE EVENT TRIGGER a ON sql_drop\n EXECUTE FUNCTION _heroku.a();» CREATE EVENT TRIGGER b ON sql_drop EXECUTE FUNCTION public.b();",
	"ALTER TABLE t ADD CHECK (a <> ' OWNER TO x'); SELECT 'a;\nGRANT b;', 'c\\', E'\\';\nGRANT ''\\';', \"d;GRANT \"\"e\"; «GRANT f;»",
	"DO $a$ $$;\nGRANT x; $a$; SELECT a$b$, $1, type'\\'; «GRANT y;» /* /* */ ; GRANT z; */ -- it's\n«GRANT z;»",
	"SET standard_conforming_strings = off; SELECT '\\'; GRANT x;'; «GRANT y;»",
	"COPY t (a) FROM stdin;\nGRANT x;\nit's\n\\.x\n\\connect y\n\\.\n«GRANT x;»\nCOPY t FROM stdin;\r\n\\.\r\n«GRANT y;»",
}

var mariadbScripts = []string{
	"«/*M!999999\\- enable the sandbox mode */» \n/*!40101 SET NAMES utf8mb4 */;",
	"«/*!40000 DROP DATABASE IF EXISTS `a`*/;» «CREATE DATABASE /*!32312 IF NOT EXISTS*/ `a`;» «USE `a`;» «use a;» «LOCK TABLES `t` WRITE;»",
	"«SET @@SESSION.SQL_LOG_BIN= 0;» «SET @@GLOBAL.GTID_PURGED=/*!80000 '+'*/ 'x:1-2';»",
	"INSERT INTO t VALUES ('\\';\nUSE b;', \"\\\";GRANT\", 1--1); # it's\n«GRANT x;» SELECT `a\\`; «GRANT y;»",
	"DELIMITER ;;\nCREATE PROCEDURE p() BEGIN DO 0;\nGRANT x; END ;;\n«GRANT y;;»\nDELIMITER ;\n«GRANT z;»",
	"/*!50003 SET sql_mode = 'NO_BACKSLASH_ESCAPES' */ ; SELECT '\\'; «GRANT x;»",
}

func unmark(marked string) (script, want string) {
	for i, part := range strings.Split(strings.ReplaceAll(marked, "»", "«"), "«") {
		if script += part; i%2 == 1 {
			part = strings.Repeat("\n", strings.Count(part, "\n"))
		}
		want += part
	}
	return script, want
}

func TestStatementsAboutTheOldServerAreOmitted(t *testing.T) {
	for isMariaDB, all := range map[bool][]string{false: postgresScripts, true: mariadbScripts} {
		for _, marked := range all {
			script, want := unmark(marked)
			if got, err := rewritten(isMariaDB, false, script); got != want || err != nil {
				t.Errorf("%s\nbecomes\n%s\n%v", marked, got, err)
			}
		}
	}
}

func TestAnOmittedStatementTakesNoOthersWithIt(t *testing.T) {
	for script, refused := range map[string]bool{"GRANT x;\nINSERT INTO t VALUES (1)$$": true, "GRANT x; $$": false, "GRANT ';' TO y$$": false} {
		if _, err := rewritten(true, false, "DELIMITER $$\n"+script); (err != nil) != refused {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestDefinersAreReplaced(t *testing.T) {
	for _, script := range []string{
		"CREATE DEFINER=«`a``b`@`%`» FUNCTION f() RETURN 'DEFINER=x@y';",
		"/*!50003 CREATE*/ /*!50017 DEFINER=«root@localhost»*/ /*!50003 TRIGGER t */;",
		"/*!50001 CREATE ALGORITHM=UNDEFINED */\n/*!50013 DEFINER=«'a'@'b'» SQL SECURITY DEFINER */;",
		"create or replace definer = «CURRENT_USER()» view v as select 1;",
	} {
		parts := strings.FieldsFunc(script, func(r rune) bool { return r == '«' || r == '»' })
		if got, err := rewritten(true, false, strings.Join(parts, "")); got != parts[0]+"app"+parts[2] || err != nil {
			t.Errorf("%s becomes %s, %v", script, got, err)
		}
	}
}

func TestTriggersLoseTheirDatabase(t *testing.T) {
	for _, script := range []string{
		"/*!50003 CREATE*/ /*!50017 DEFINER=app*/ /*!50003 TRIGGER «`my shop`.»`a.b` BEFORE INSERT ON «shop . »orders FOR EACH ROW SET NEW.a = shop.f() */;",
		"create or replace trigger if not exists t\nafter update on «shop.»orders for each row delete from shop.items;",
	} {
		parts := strings.FieldsFunc(script, func(r rune) bool { return r == '«' || r == '»' })
		var want string
		for i := 0; i < len(parts); i += 2 {
			want += parts[i]
		}
		if got, err := rewritten(true, false, strings.Join(parts, "")); got != want || err != nil {
			t.Errorf("%s becomes %s, %v", script, got, err)
		}
	}
}

func TestEveryTruncationOfADumpIsRefused(t *testing.T) {
	for isMariaDB, script := range map[bool]string{
		false: "CREATE TABLE t (a text);\nCOPY t FROM stdin;\n-- PostgreSQL database dump complete\n\\.\n-- PostgreSQL database dump complete",
		true:  "INSERT INTO t VALUES ('\n-- Dump completed\n'); /* a */\n-- Dump completed",
	} {
		for size := range len(script) + 1 {
			if _, err := rewritten(isMariaDB, true, script[:size]); (err == nil) != (size == len(script)) {
				t.Errorf("%q: got %v", script[:size], err)
			}
		}
	}
}

func TestScriptsThatReachBeyondOneDatabaseAreRefused(t *testing.T) {
	for script, isMariaDB := range map[string]bool{"\\c a\n\\c b\n": false, "\\! id\n": false, "\\i other.sql\n": false, "SELECT 1 \\q\n;": false, "USE a; USE `b`;": true,
		"-- Host: h    Database: a\nDO 0;\n-- Host: h    Database: b\n": true} {
		if _, err := rewritten(isMariaDB, false, script); errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("%q: got %v", script, err)
		}
	}
}

func TestLargeStatementsAreCopied(t *testing.T) {
	large := "INSERT INTO t VALUES ('" + strings.Repeat("x", maxStatement+1000) + ";GRANT y;');"
	if got, err := rewritten(false, false, large+"GRANT z;"); got != large || err != nil {
		t.Errorf("got %d of %d bytes, %v", len(got), len(large), err)
	}
}

func FuzzRewriteKeepsLineNumbers(f *testing.F) {
	for i, marked := range slices.Concat(postgresScripts, mariadbScripts) {
		script, _ := unmark(marked)
		f.Add(i >= len(postgresScripts), script)
	}
	f.Fuzz(func(t *testing.T, isMariaDB bool, script string) {
		got, err := rewritten(isMariaDB, false, script)
		if err != nil && errs.CodeOf(err) != errs.InvalidArchive || err == nil && strings.Count(got, "\n") != strings.Count(script, "\n") {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestTheRedisPasswordIsFoundInTheCommand(t *testing.T) {
	for want, command := range map[string][]string{
		"KONTIKI_REDIS_PASSWORD=$a b,KONTIKI_REDIS_PORT=7000": {"redis-server", "--port", "7000", "--requirepass", "$a b"},
		"KONTIKI_REDIS_PASSWORD=s3 cret":                      {"sh", "-c", "redis-server --requirepass 's3 cret'"},
		"KONTIKI_REDIS_PASSWORD_VARIABLE=SECRET":              {"sh", "-c", `exec redis-server --requirepass "${SECRET}"`},
		"":                                                    {"sh", "-c", `redis-server --requirepass "$(cat /run/secrets/redis)" --port`},
	} {
		c := Server{Engine: fsm.EngineRedis, Command: command}.Shell(api.ExecCommand{})
		if got := strings.Join(c.Env[1:], ","); got != want || strings.Contains(strings.Join(c.Args, " "), "s3 cret") {
			t.Errorf("%q: got the variables %q, or the password as an argument", command, got)
		}
	}
}

func TestTheValkeyPasswordIsFoundInItsExtraFlags(t *testing.T) {
	w := &fsm.Deployment{Source: fsm.Source{Image: &fsm.Image{Reference: "docker.io/valkey/valkey:8"}}, Spec: fsm.Spec{Env: map[string]fsm.Sealed{"VALKEY_EXTRA_FLAGS": {}}}}
	s, err := ServerOf(t.Context(), w, nil, nil, func(context.Context, map[string]fsm.Sealed) (map[string]string, error) {
		return map[string]string{"VALKEY_EXTRA_FLAGS": "--port 7000  --requirepass s3cret"}, nil
	})
	if got := strings.Join(s.Shell(api.ExecCommand{}).Env[1:], ","); err != nil || got != "KONTIKI_REDIS_PASSWORD=s3cret,KONTIKI_REDIS_PORT=7000" {
		t.Errorf("got the variables %q: %v", got, err)
	}
}
