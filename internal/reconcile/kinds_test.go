package reconcile

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// The scripts cover every kind of command that Plan can return according to the package's source: each command, repair
// kind, repaired part, orphan kind, node state, failure reason and recorded condition.
func TestScriptsCoverEveryKindOfCommand(t *testing.T) {
	testtier.Slow(t)
	shown := map[string]bool{}
	for _, file := range scripts(t) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for input := range inputs(string(text)) {
			s := played(t, input)
			for _, b := range Plan(s.w.f.State(), s.o) {
				for _, k := range kindsOf(b) {
					shown[k] = true
				}
			}
		}
	}
	for _, b := range planAfterADamagedStandby(t) {
		for _, k := range kindsOf(b) {
			shown[k] = true
		}
	}
	possible := kindsInSource(t)
	for _, k := range slices.Sorted(maps.Keys(possible)) {
		if !shown[k] {
			t.Errorf("no script in testdata shows: %s", k)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(shown)) {
		if !possible[k] {
			t.Errorf("a script shows %s, which is not found in the source: the search there misses something", k)
		}
	}
}

// kindsOf returns the kinds that a script covers by producing this command.
func kindsOf(b fsm.Body) []string {
	kinds := []string{"command " + string(b.Kind())}
	switch b := b.(type) {
	case fsm.NodeStatus:
		kinds = append(kinds, "node "+string(b.State))
	case fsm.DeploymentFail:
		if b.Failure.Message != scriptFailure { // that failure comes from a node
			kinds = append(kinds, "failure "+string(b.Failure.Code))
		}
	case fsm.HealthNote:
		kinds = append(kinds, "well "+string(b.Status))
		for _, i := range b.Instances {
			kinds = append(kinds, "well "+string(i.Status))
		}
	case fsm.RepairOrder:
		kinds = append(kinds, "repair "+string(b.Repair))
		part, _, _ := strings.Cut(b.Object, ":")
		switch {
		case b.Repair == fsm.RepairRemove:
			kinds = append(kinds, "stray "+part)
		case part != "":
			kinds = append(kinds, "object "+part)
		}
		if b.Confirmed {
			kinds = append(kinds, "confirmed")
		}
	}
	return kinds
}

// kindsInSource returns the kinds that the package can put into a command.
func kindsInSource(t *testing.T) map[string]bool {
	t.Helper()
	kinds := map[string]bool{}
	commands, values := commandKinds(t), constants(t, "../../fsm", "../../errs", "../../inventory")
	for _, s := range mentions(t, ".") {
		value, name := values[s.name], s.name
		switch {
		case s.within("fsm.Failure") && s.key == "Code" && strings.HasPrefix(name, "errs."):
			kinds["failure "+value] = true
		case s.literal && commands[name] != "":
			kinds["command "+commands[name]] = true
		case strings.HasPrefix(name, "fsm.Repair") && (s.key == "Repair" || s.within("finding")):
			kinds["repair "+value] = true
		case strings.HasPrefix(name, "fsm.Object"):
			kinds["object "+value] = true
		case strings.HasPrefix(name, "fsm.Node") && (s.key == "State" || s.returned) && value != "":
			kinds["node "+value] = true
		case strings.HasPrefix(name, "fsm.Health") && value != "":
			kinds["well "+value] = true
		case strings.HasPrefix(name, "inventory.Zombie") && value != "":
			kinds["stray "+value] = true
		case name == "true" && s.key == "Confirmed":
			kinds["confirmed"] = true
		}
	}
	return kinds
}

// mention is a use of a qualified name, or of true, with its context.
type mention struct {
	name     string   // fsm.RepairPlace
	key      string   // the field that it is assigned to
	literals []string // types of the enclosing literals, outermost first
	literal  bool     // it is the type of a literal
	returned bool     // it is a return value
}

func (m mention) within(literal string) bool { return slices.Contains(m.literals, literal) }

// mentions returns the mentions in a package's source, except those in comparisons.
func mentions(t *testing.T, dir string) (all []mention) {
	t.Helper()
	for _, f := range parsed(t, dir) {
		var above []ast.Node
		ast.Inspect(f, func(n ast.Node) bool {
			if n == nil {
				above = above[:len(above)-1]
				return true
			}
			above = append(above, n)
			if name := nameOf(n); strings.Contains(name, ".") || name == "true" {
				all = append(all, place(name, above))
			}
			return true
		})
	}
	return all
}

// place derives the context of the last node in above from its ancestors.
func place(name string, above []ast.Node) mention {
	m := mention{name: name}
	for i, n := range above[:len(above)-1] {
		switch n := n.(type) {
		case *ast.CompositeLit:
			if n.Type == above[i+1] {
				m.literal = i+1 == len(above)-1
				continue
			}
			m.literals, m.key = append(m.literals, nameOf(n.Type)), ""
		case *ast.KeyValueExpr:
			m.key = nameOf(n.Key)
		case *ast.AssignStmt:
			if field, ok := n.Lhs[0].(*ast.SelectorExpr); ok && len(n.Lhs) == 1 && n.Rhs[0] == above[i+1] {
				m.key = field.Sel.Name
			}
		case *ast.ReturnStmt:
			m.returned = true
		case *ast.BinaryExpr, *ast.CaseClause:
			m.key, m.returned = "", false
		}
	}
	return m
}

// nameOf returns a name as written in the source, or "" if the node is not a name.
func nameOf(n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		return n.Name
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok {
			return x.Name + "." + n.Sel.Name
		}
	}
	return ""
}

// parsed returns a package's non-test files.
func parsed(t *testing.T, dir string) (files []*ast.File) {
	t.Helper()
	set := token.NewFileSet()
	names, err := fs.Glob(os.DirFS(dir), "*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(set, dir+"/"+name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return files
}

// commandKinds returns the kind of each state machine command, by type name.
func commandKinds(t *testing.T) map[string]string {
	t.Helper()
	kinds := map[string]string{}
	for _, f := range parsed(t, "../../fsm") {
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Name.Name != "Kind" || fn.Recv == nil {
				continue
			}
			if ret, ok := fn.Body.List[0].(*ast.ReturnStmt); ok {
				kinds["fsm."+nameOf(fn.Recv.List[0].Type)] = text(t, ret.Results[0])
			}
		}
	}
	if len(kinds) != len(fsm.Kinds()) {
		t.Fatalf("found the kinds %v of %d", kinds, len(fsm.Kinds()))
	}
	return kinds
}

// constants returns the values of the packages' string constants.
func constants(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	values := map[string]string{}
	for _, dir := range dirs {
		for _, f := range parsed(t, dir) {
			ast.Inspect(f, func(n ast.Node) bool {
				if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == len(spec.Names) {
					for i, name := range spec.Names {
						if lit, ok := spec.Values[i].(*ast.BasicLit); ok && lit.Kind == token.STRING {
							values[f.Name.Name+"."+name.Name] = text(t, lit)
						}
					}
				}
				return true
			})
		}
	}
	return values
}

func text(t *testing.T, e ast.Expr) string {
	t.Helper()
	lit, ok := e.(*ast.BasicLit)
	if !ok {
		t.Fatalf("%T is no text", e)
	}
	s, err := strconv.Unquote(lit.Value)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
