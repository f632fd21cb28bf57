package kontiki_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// Every record in a node's log has the keys time, level, msg and node. slog writes a repeated key twice, and a JSON
// parser then rejects the line or keeps only one value.
func TestLogCallsDoNotRepeatTheCommonKeys(t *testing.T) {
	common := []string{`"time"`, `"level"`, `"msg"`, `"node"`}
	methods := []string{"Debug", "Info", "Warn", "Error", "Log"}
	calls := 0
	for _, f := range parseTree(t) {
		if f.test || strings.Contains(f.name, "testdata/") {
			continue
		}
		positions := token.NewFileSet()
		syntax, err := parser.ParseFile(positions, f.name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(syntax) {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			if method, ok := call.Fun.(*ast.SelectorExpr); !ok || !slices.Contains(methods, strings.TrimSuffix(method.Sel.Name, "Context")) {
				continue
			}
			calls++
			for _, arg := range call.Args {
				if key, ok := arg.(*ast.BasicLit); ok && slices.Contains(common, key.Value) {
					t.Errorf("%s: every log record already has the key %s; omit or rename it", positions.Position(key.Pos()), key.Value)
				}
			}
		}
	}
	if calls == 0 {
		t.Error("found no log calls")
	}
}
