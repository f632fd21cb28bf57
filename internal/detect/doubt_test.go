package detect

import (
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
