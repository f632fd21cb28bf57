package upgrade

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// document has the parts of an OpenAPI document that are compared.
type document struct {
	Paths      map[string]map[string]operation `json:"paths"`
	Components struct {
		Schemas map[string]*schema `json:"schemas"`
	} `json:"components"`
}

type operation struct {
	Parameters []struct {
		Name, In string
		Required bool
	} `json:"parameters"`
	Body struct {
		Content content `json:"content"`
	} `json:"requestBody"`
	Responses map[string]struct {
		Content content `json:"content"`
	} `json:"responses"`
}

type content map[string]struct {
	Schema *schema `json:"schema"`
}

type schema struct {
	Ref        string             `json:"$ref"`
	Type       any                `json:"type"` // a name, or several
	AnyOf      []*schema          `json:"anyOf"`
	Properties map[string]*schema `json:"properties"`
	Required   []string           `json:"required"`
	Items      *schema            `json:"items"`
	Values     *schema            `json:"additionalProperties"`
}

func readDocument(t *testing.T, b []byte) *document {
	t.Helper()
	d := &document{}
	if err := json.Unmarshal(b, d); err != nil || len(d.Paths) == 0 {
		t.Fatalf("an OpenAPI document of %d routes: %v", len(d.Paths), err)
	}
	return d
}

// plain returns a schema with references resolved, and its sorted types.
func (d *document) plain(s *schema) (schema, []string) {
	if s == nil {
		return schema{}, nil
	}
	if s.Ref != "" {
		return d.plain(d.Components.Schemas[path.Base(s.Ref)])
	}
	var types []string
	out := *s
	switch is := s.Type.(type) {
	case string:
		types = []string{is}
	case []any:
		for _, one := range is {
			types = append(types, fmt.Sprint(one))
		}
	}
	for _, one := range s.AnyOf {
		p, more := d.plain(one)
		if types = append(types, more...); p.Properties != nil {
			out.Properties, out.Required = p.Properties, p.Required
		}
	}
	slices.Sort(types)
	return out, slices.Compact(types)
}

// comparison finds what an OpenAPI document has that a later one lacks.
type comparison struct {
	was, is *document
	seen    map[string]bool
	found   []string
}

// lackedBy lists what clients of this API would miss in a later one.
func (d *document) lackedBy(is *document) []string {
	c := &comparison{was: d, is: is, seen: map[string]bool{}}
	for route, methods := range d.Paths {
		for method, was := range methods {
			name := strings.ToUpper(method) + " " + route
			now, there := is.Paths[route][method]
			if !there {
				c.say("%s is gone", name)
				continue
			}
			c.operation(name, was, now)
		}
	}
	slices.Sort(c.found)
	return c.found
}

func (c *comparison) say(format string, args ...any) {
	c.found = append(c.found, fmt.Sprintf(format, args...))
}

func (c *comparison) operation(name string, was, is operation) {
	for _, p := range was.Parameters {
		if !slices.Contains(is.Parameters, p) {
			c.say("%s has no parameter %+v", name, p)
		}
	}
	for _, p := range is.Parameters {
		if p.Required && !slices.Contains(was.Parameters, p) {
			c.say("%s demands a new parameter %+v", name, p)
		}
	}
	for media, body := range was.Body.Content {
		now, there := is.Body.Content[media]
		if !there {
			c.say("%s takes no %s", name, media)
		}
		c.schema(name+" request", body.Schema, now.Schema, true)
	}
	for status, answer := range was.Responses {
		for media, body := range answer.Content {
			now, there := is.Responses[status].Content[media]
			if !there {
				c.say("%s answers no %s", name, media)
			}
			c.schema(name+" answer", body.Schema, now.Schema, false)
		}
	}
}

// schema compares two schemas. Requests that were valid must stay valid, and responses must keep their fields and
// types.
func (c *comparison) schema(at string, before, now *schema, taken bool) {
	if before == nil {
		return
	}
	if before.Ref != "" && now != nil { // references repeat and can be recursive
		key := fmt.Sprint(before.Ref, now.Ref, taken)
		if c.seen[key] {
			return
		}
		c.seen[key] = true
	}
	was, types := c.was.plain(before)
	is, nowTypes := c.is.plain(now)
	wide, narrow := types, nowTypes
	if taken {
		wide, narrow = nowTypes, types
	}
	for _, one := range narrow {
		if !slices.Contains(wide, one) {
			c.say("%s was of type %v, is of %v", at, types, nowTypes)
		}
	}
	if len(types) > 0 && len(nowTypes) == 0 {
		c.say("%s was of type %v, and has none", at, types)
	}
	for name, property := range was.Properties {
		if is.Properties[name] == nil {
			c.say("%s has no field %s", at, name)
			continue
		}
		c.schema(at+"."+name, property, is.Properties[name], taken)
	}
	must, had := was.Required, is.Required
	if taken {
		must, had = is.Required, was.Required
	}
	for _, name := range must {
		if !slices.Contains(had, name) {
			c.say("%s: whether there has to be a field %s is another", at, name)
		}
	}
	c.schema(at+"[]", was.Items, is.Items, taken)
	c.schema(at+".*", was.Values, is.Values, taken)
}
