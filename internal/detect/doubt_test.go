package detect

import (
	"errors"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestComposeDoubtCoversApplicationsThatNeedASetting(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	server := file(`{"scripts": {"start": "node server.js"}}`)
	for name, c := range map[string]struct {
		tree  fstest.MapFS
		doubt bool
	}{
		"nothing":     {tree: fstest.MapFS{"README.md": {}}},
		"only tools":  {tree: fstest.MapFS{"package.json": file(`{"devDependencies": {"prettier": "3"}}`)}},
		"a server":    {fstest.MapFS{"package.json": server}, true},
		"a workspace": {fstest.MapFS{"package.json": file(`{"workspaces": ["apps/*"]}`), "apps/a/package.json": server, "apps/b/package.json": server}, true},
	} {
		if got := ComposeDoubt(c.tree, fsm.DefaultSpec(), "compose.yaml"); (got != nil) != c.doubt {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestProcfileThatRepeatsTheImageCommandGetsNoWarning(t *testing.T) {
	for lines, warns := range map[string]bool{
		"CMD gunicorn -b :$PORT shop:app":                            false,
		`CMD ["sh", "-c", "exec gunicorn -b :${PORT} 'shop:app'"]`:   false,
		"ENTRYPOINT [\"gunicorn\"]\nCMD -b :$PORT shop:app":          false,
		"ENTRYPOINT [\"/wait.sh\"]\nCMD gunicorn -b :$PORT shop:app": false,
		"CMD gunicorn -b :$PORT admin:app":                           true,
		"CMD gunicorn -b :$PORT shop:app\nFROM python":               true,
	} {
		if got := UnusedProcfile("web: gunicorn -b :$PORT shop:app", "FROM python\n"+lines, fsm.DefaultSpec()); (got != nil) != warns {
			t.Errorf("%q: got %q", lines, got)
		}
	}
}

func TestRouteErrorSuggestsTheApplicationAndStaysAmbiguous(t *testing.T) {
	tree, spec := treeOf(nodeFiles("express", "start", "node app.js")), fsm.DefaultSpec()
	got := SuggestBuild(&fsm.AmbiguousError{Accepts: fsm.ShapeCompose, Err: errs.New(errs.Invalid, "no route").WithHint("choose one")}, tree, spec)
	if a, ok := got.(*fsm.AmbiguousError); !ok || a.Accepts != fsm.ShapeCompose || !strings.Contains(errs.From(got).Hint, "choose one. If the compose file is only") {
		t.Errorf("got %#v", got)
	}
	if got := errs.From(SuggestBuild(ComposeDoubt(tree, spec, "compose.yaml").Err(), tree, spec)).Hint; strings.Count(got, useAuto) != 1 {
		t.Errorf("a doubt has the hint %q", got)
	}
}

func treeOf(input string) fstest.MapFS {
	return parseCase(input, func(text string) []byte { return []byte(text) })
}

func TestProcfileHintOmitsCommandIfOnlyManifestsAreCopied(t *testing.T) {
	for copied, suggests := range map[string]bool{"COPY Gemfile Gemfile.lock ./": false, "COPY Gemfile ./\nCOPY . .": true} {
		if got := UnusedProcfile("web: puma", "FROM ruby\n"+copied, fsm.DefaultSpec()); strings.Contains(got[0], `"command"`) != suggests {
			t.Errorf("%q: got %q", copied, got)
		}
	}
}

func TestHintsNameAContainerfile(t *testing.T) {
	spec := fsm.DefaultSpec()
	for file, named := range map[string]bool{"Containerfile": true, "Dockerfile.prod": true, "Dockerfile.dev": false} {
		server := treeOf(nodeFiles("express", "start", "node app.js") + files(file, ""))
		_, noStart := Detect(treeOf(files("package.json", "{}", file, "")), spec)
		for _, err := range []error{noStart, ComposeDoubt(server, spec, "compose.yaml").Err(), SuggestBuild(errs.New(errs.Invalid, "no route"), server, spec)} {
			if hint := errs.From(err).Hint; strings.Contains(hint, "If "+file+" builds") != named {
				t.Errorf("%s: got %q", file, hint)
			}
		}
		if !errors.Is(noStart, errNoStart) {
			t.Errorf("%s: got %v", file, noStart)
		}
	}
	if hint := suggestPaths([]string{"ops/Containerfile"}); !strings.HasSuffix(hint, "set build.dockerfile to its path: ops/Containerfile") {
		t.Errorf("got %q", hint)
	}
}

func TestSpringHintNamesTheVariableOfTheProperty(t *testing.T) {
	const silent = "!SPRING_DATASOURCE_URL"
	yaml := files("pom.xml", "spring-boot-maven-plugin", "src/main/resources/application.yml",
		"server:\n  port: 1\nspring:\n  datasource:\n    hikari:\n      size: 1\n    main:\n      jdbc-url: jdbc:mysql://localhost/shop")
	checkCases(t, map[string]productionCase{
		"R2DBC":     {springWith("a=b\nspring.r2dbc.url=r2dbc:postgresql://localhost/shop"), []string{"variable SPRING_R2DBC_URL", silent}},
		"YAML":      {yaml, []string{"variable SPRING_DATASOURCE_MAIN_JDBCURL", silent}},
		"mail":      {springWith("spring.mail.host=localhost\nspring.datasource.url=jdbc:postgresql://localhost/shop"), []string{"SPRING_DATASOURCE_URL", "!SPRING_MAIL_HOST"}},
		"Flyway":    {springWith("spring.flyway.url=jdbc:h2:mem:shop\nspring.datasource.url=jdbc:h2:mem:shop"), []string{"Set SPRING_DATASOURCE_URL to"}},
		"in memory": {springWith("shop.url=jdbc:h2:mem:shop"), []string{"Set SHOP_URL to", silent}},
	})
}
