package harness

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// SourceTree parses either the module's test files or its other Go files, and returns them by path from the module
// root.
func SourceTree(tests bool) (map[string]*ast.File, error) {
	files := map[string]*ast.File{}
	root := os.DirFS("../..")
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") != tests {
			return nil
		}
		b, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		files[name], err = parser.ParseFile(token.NewFileSet(), name, b, parser.SkipObjectResolution)
		return err
	})
	return files, err
}

// AllPoints returns the sorted names of all fault points in the source code. It fails the test if a name is not a
// string literal.
func AllPoints(t testing.TB) []string {
	t.Helper()
	names, err := pointNames()
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// pointNames parses the source code only once, because every case needs the result.
var pointNames = sync.OnceValues(func() (names []string, err error) {
	files, err := SourceTree(false)
	if err != nil {
		return nil, err
	}
	for file, syntax := range files {
		ast.Inspect(syntax, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			fun, ok := call.Fun.(*ast.SelectorExpr)
			if !ok || fun.Sel.Name != "Point" {
				return true
			}
			if pkg, ok := fun.X.(*ast.Ident); !ok || pkg.Name != "fault" {
				return true
			}
			lit, ok := call.Args[0].(*ast.BasicLit)
			if !ok {
				err = fmt.Errorf("%s: the name of a fault point is not a literal", file)
				return true
			}
			names = append(names, strings.Trim(lit.Value, "\"`"))
			return true
		})
	}
	slices.Sort(names)
	for i := 1; i < len(names); i++ {
		if names[i] == names[i-1] {
			err = fmt.Errorf("two fault points are called %s", names[i])
		}
	}
	return names, err
})
