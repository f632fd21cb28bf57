package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"kontiki/httpapi"
)

// contract is the OpenAPI document, parsed as an external client would parse it.
type contract struct {
	Paths      map[string]map[string]operation `json:"paths"`
	Components struct {
		Schemas map[string]schema `json:"schemas"`
	} `json:"components"`
}

type operation struct {
	Summary     string            `json:"summary"`
	RequestBody bodies            `json:"requestBody"`
	Responses   map[string]bodies `json:"responses"`
}

type bodies struct {
	Content map[string]struct {
		Schema *schema `json:"schema"`
	} `json:"content"`
}

type schema struct {
	Ref        string            `json:"$ref"`
	Type       any               `json:"type"`
	AnyOf      []schema          `json:"anyOf"`
	Items      *schema           `json:"items"`
	Properties map[string]schema `json:"properties"`
	Required   []string          `json:"required"`
	Others     *schema           `json:"additionalProperties"`
}

const jsonType = "application/json"

var document = sync.OnceValue(func() (c contract) {
	if err := json.Unmarshal(httpapi.Document(), &c); err != nil {
		panic(err)
	}
	return c
})

// find returns the operation that matches a request.
func (c contract) find(method, path string) (operation, bool) {
	best, found := operation{}, false
	parts := strings.Split(path, "/")
	for template, operations := range c.Paths {
		op, ok := operations[strings.ToLower(method)]
		pattern := strings.Split(template, "/")
		if !ok || len(pattern) != len(parts) {
			continue
		}
		fits := true
		for i := range parts {
			fits = fits && (pattern[i] == parts[i] || strings.HasPrefix(pattern[i], "{"))
		}
		if fits && (!found || !strings.Contains(template, "{")) {
			best, found = op, true
		}
	}
	return best, found
}

// check validates a value against a schema. Fields that the schema does not list are errors.
func (c contract) check(s schema, v any, at string) error {
	if s.Ref != "" {
		to, ok := c.Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")]
		if !ok {
			return fmt.Errorf("%s: there is no %s", at, s.Ref)
		}
		return c.check(to, v, at)
	}
	if len(s.AnyOf) > 0 {
		var last error
		for _, one := range s.AnyOf {
			if last = c.check(one, v, at); last == nil {
				return nil
			}
		}
		if v == nil {
			return last
		}
		return c.check(s.AnyOf[0], v, at) // more informative than "not null"
	}
	if s.Type != nil && !slices.Contains(kindsOf(s.Type), kindOf(v)) && !(kindOf(v) == "integer" && slices.Contains(kindsOf(s.Type), "number")) {
		return fmt.Errorf("%s is %v, a %s and not %v", at, v, kindOf(v), s.Type)
	}
	switch v := v.(type) {
	case map[string]any:
		for _, name := range s.Required {
			if _, there := v[name]; !there {
				return fmt.Errorf("%s has no %s", at, name)
			}
		}
		for name, value := range v {
			one, named := s.Properties[name]
			switch {
			case named:
			case s.Others != nil:
				one = *s.Others
			case s.Properties != nil:
				return fmt.Errorf("%s has %s, which the schema does not", at, name)
			}
			if err := c.check(one, value, at+"."+name); err != nil {
				return err
			}
		}
	case []any:
		for i, value := range v {
			if s.Items == nil {
				return nil
			}
			if err := c.check(*s.Items, value, fmt.Sprintf("%s[%d]", at, i)); err != nil {
				return err
			}
		}
	}
	return nil
}

func kindsOf(t any) []string {
	list, ok := t.([]any)
	if !ok {
		return []string{fmt.Sprint(t)}
	}
	var out []string
	for _, one := range list {
		out = append(out, fmt.Sprint(one))
	}
	return out
}

func kindOf(v any) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case string:
		return "string"
	case bool:
		return "boolean"
	case json.Number:
		if strings.ContainsAny(v.String(), ".eE") {
			return "number"
		}
		return "integer"
	case []any:
		return "array"
	}
	return "object"
}

// checked wraps a handler and validates every JSON response against the OpenAPI document.
func checked(t testing.TB, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &copied{ResponseWriter: w, status: http.StatusOK}
		h.ServeHTTP(c, r)
		op, known := document().find(r.Method, r.URL.Path)
		if !known || r.URL.Path == "/api/openapi.json" || !strings.HasPrefix(w.Header().Get("Content-Type"), jsonType) {
			return
		}
		answer := op.Responses["2XX"]
		critical := r.URL.Path == "/api/monitoring/health" && c.status == http.StatusServiceUnavailable && r.URL.Query().Has("strict")
		if c.status >= 300 && !critical {
			answer = op.Responses["default"]
		}
		s := answer.Content[jsonType].Schema
		if s == nil {
			t.Errorf("%s %s answers %d with JSON, and the document does not say how: %s", r.Method, r.URL.Path, c.status, c.body.Bytes())
			return
		}
		in := json.NewDecoder(&c.body)
		in.UseNumber()
		var v any
		if err := in.Decode(&v); err != nil {
			return // the response was aborted
		}
		if err := document().check(*s, v, "the body"); err != nil {
			t.Errorf("the answer %d to %s %s is not as the document says: %v", c.status, r.Method, r.URL.Path, err)
		}
	})
}

// copied keeps a copy of the response.
type copied struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (c *copied) WriteHeader(status int)      { c.status = status; c.ResponseWriter.WriteHeader(status) }
func (c *copied) Unwrap() http.ResponseWriter { return c.ResponseWriter }
func (c *copied) Flush()                      { _ = http.NewResponseController(c.ResponseWriter).Flush() } // like the server's own Flush
func (c *copied) Write(b []byte) (int, error) {
	if strings.HasPrefix(c.Header().Get("Content-Type"), jsonType) {
		c.body.Write(b)
	}
	return c.ResponseWriter.Write(b)
}

// Every route documents its request and response with existing schemas.
func TestTheDocumentHasTheShapeOfEveryBody(t *testing.T) {
	c := document()
	without := []string{"get /metrics", "get /api/nodes/{id}/profile", "post /api/backup", "post /api/projects/{project}/snapshots/{number}/export", "post /api/projects/{project}/trash/{entry}/export", "get /api/openapi.json", "get /api/events", "get /api/deployments/{id}/events",
		"get /api/projects/{project}/exec", "get /api/projects/{project}/run", "get /api/projects/{project}/port-forward",
		"get /api/projects/{project}/databases/{service}/inspect", "get /api/projects/{project}/databases/{service}/shell", "get /api/projects/{project}/databases/{service}/dump", "get /api/projects/{project}/databases/{service}/import",
		"get /api/projects/{project}/upload", "get /api/projects/{project}/download", "delete /api/projects/{project}",
		"delete /api/projects/{project}/hook", "delete /api/tokens/{id}", "delete /api/credentials/{name}", "delete /api/channels/{name}",
		"delete /api/projects/{project}/previews", "delete /api/projects/{project}/pull-requests/{number}/preview",
		"delete /api/certificates/{name}", "delete /api/projects/{project}/maintenance", "post /api/mirror/forget",
		"delete /api/users/{name}", "delete /api/users/{name}/sessions", "delete /api/sessions", "delete /api/sso", "post /api/password",
		"post /api/totp/disable", "delete /api/users/{name}/totp",
		"delete /api/projects/{project}/volumes/move", "delete /api/alerts/silences", "delete /api/backups/{name}", "delete /api/projects/{project}/snapshots/{number}"}
	for path, operations := range c.Paths {
		for method, op := range operations {
			name := method + " " + path
			if has := op.Responses["2XX"].Content[jsonType].Schema != nil; has == slices.Contains(without, name) {
				t.Errorf("%s says how it answers: %v", name, has)
			}
			body, reads := op.RequestBody.Content[jsonType]
			if reads && path != "/hooks/{project}" && (body.Schema == nil || len(body.Schema.Properties) == 0) {
				t.Errorf("%s reads JSON and does not say which", name)
			}
		}
	}
	for _, tt := range []struct {
		method, path, body string
		right              bool
	}{
		{"get", "/api/version", `{"version":"1","node":"n1","cluster":"c","go":"go1"}`, true},
		{"get", "/api/version", `{"version":"1","node":"n1","cluster":"c"}`, false},
		{"get", "/api/version", `{"version":1,"node":"n1","cluster":"c","go":"go1"}`, false},
		{"get", "/api/version", `{"version":"1","node":"n1","cluster":"c","go":"go1","more":true}`, false},
		{"get", "/api/cluster/hashes", `{"index":7,"equal":true,"hashes":{"n1":"ab"}}`, true},
		{"get", "/api/cluster/hashes", `{"index":7,"equal":true,"hashes":{"n1":5}}`, false},
		{"get", "/api/audit", `{"items":null}`, true},
		{"get", "/api/audit", `{"items":[{}]}`, false},
	} {
		op, ok := c.find(tt.method, tt.path)
		var v any
		in := json.NewDecoder(strings.NewReader(tt.body))
		in.UseNumber()
		if err := in.Decode(&v); err != nil || !ok {
			t.Fatal(err, ok)
		}
		if err := c.check(*op.Responses["2XX"].Content[jsonType].Schema, v, "it"); (err == nil) != tt.right {
			t.Errorf("%s: %v", tt.body, err)
		}
	}
}
