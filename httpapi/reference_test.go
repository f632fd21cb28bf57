package httpapi

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the reference in docs/API.md")

// subjects lists the sections of the reference with their path prefixes. The first match wins.
var subjects = []struct {
	title string
	paths []string
}{
	{"Projects", []string{"/api/projects", "/hooks/"}},
	{"Deployments", []string{"/api/deployments", "/api/events"}},
	{"Nodes and cluster", []string{"/api/cluster", "/api/nodes", "/api/version", "/api/openapi.json", "/healthz", "/readyz"}},
	{"Monitoring", []string{"/api/monitoring", "/api/alerts", "/api/channels", "/api/repairs", "/metrics"}},
	{"Users and tokens", []string{"/api/users", "/api/sessions", "/api/sso", "/api/password", "/api/me", "/api/tokens", "/api/audit"}},
	{"Keys, backups and other routes", []string{"/"}},
}

// The API reference in the documentation matches api.Routes.
func TestTheManualHasEveryRoute(t *testing.T) {
	const manual, head = "../docs/API.md", "\n## Reference\n"
	text, err := os.ReadFile(manual)
	if err != nil {
		t.Fatal(err)
	}
	before, _, found := strings.Cut(string(text), head)
	if !found {
		t.Fatalf("%s has no heading%s", manual, head)
	}
	want := before + head + reference(api.Routes)
	if string(text) == want {
		return
	}
	if !*rewrite {
		t.Fatalf("the reference in %s is out of date; regenerate it with: go test ./httpapi -run Manual -rewrite", manual)
	}
	if err := os.WriteFile(manual, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

func reference(routes []api.Route) string {
	parts := make([]strings.Builder, len(subjects))
	for i := range routes {
		r := &routes[i]
		part := &parts[subjectOf(r.Path)]
		fmt.Fprintf(part, "| `%s %s` | %s | %s | %s |\n", r.Method, r.Path, who(r), r.Summary, takes(r))
	}
	var out strings.Builder
	out.WriteString("\nThis reference is generated from the route table. *Role and command* lists the minimum role and the equivalent CLI\ncommand. `:name` in a path is a parameter.\n")
	for i, s := range subjects {
		fmt.Fprintf(&out, "\n### %s\n\n| Request | Role and command | Description | Parameters |\n|---|---|---|---|\n%s", s.title, parts[i].String())
	}
	return out.String()
}

func subjectOf(path string) int {
	for i, s := range subjects {
		for _, begin := range s.paths {
			if strings.HasPrefix(path, begin) {
				return i
			}
		}
	}
	return len(subjects) - 1
}

// who returns the role that a route requires and the commands that use it.
func who(r *api.Route) string {
	if r.Public {
		return "no token"
	}
	role := string(r.Role)
	if role == "" {
		role = "any role"
	}
	if r.Of == api.OfCluster {
		role += ", for the cluster"
	}
	if len(r.Commands) > 0 {
		role += ": `" + strings.Join(r.Commands, "`, `") + "`"
	}
	return role
}

// takes lists a route's parameters and JSON fields.
func takes(r *api.Route) string {
	var out []string
	if len(r.Query) > 0 {
		out = append(out, "query: `"+strings.Join(r.Query, "`, `")+"`")
	}
	if in := r.Request; in != nil {
		out = append(out, "JSON: `"+strings.Join(fieldNames(in), "`, `")+"`")
	}
	if len(out) == 0 {
		return "-"
	}
	return strings.Join(out, "; ")
}

// fieldNames returns a struct's JSON field names, including those of embedded structs.
func fieldNames(t reflect.Type) []string {
	var out []string
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			out = append(out, fieldNames(f.Type)...)
		case name != "-" && f.IsExported() && !slices.Contains(out, name):
			out = append(out, name)
		}
	}
	return out
}
