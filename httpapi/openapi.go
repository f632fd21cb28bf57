package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"

	"kontiki/api"
)

func (s *server) openapi(c *call) error {
	if _, err := s.view(c); err != nil {
		return err
	}
	c.send(http.StatusOK, s.document)
	return nil
}

// document returns the OpenAPI document for the routes.
func document(routes []route) []byte {
	paths, named := map[string]map[string]any{}, schemas{"Error": errorSchema()}
	for i := range routes {
		r := &routes[i]
		path := openPath(r.path)
		if paths[path] == nil {
			paths[path] = map[string]any{}
		}
		paths[path][strings.ToLower(r.method)] = r.operation(named)
	}
	doc := map[string]any{
		"openapi": "3.1.0",
		"info": map[string]any{"title": "Kontiki", "version": "1",
			"description": "Any node can serve any request. Errors use the Error schema."},
		"paths": paths,
		"components": map[string]any{
			"securitySchemes": map[string]any{"token": map[string]any{"type": "http", "scheme": "bearer"}},
			"schemas":         named,
		},
	}
	b, err := json.Marshal(doc)
	if err != nil {
		panic(err) // cannot happen: the document holds only maps, strings and lists
	}
	return b
}

// openPath converts a route's :name parameters to OpenAPI's {name} syntax.
func openPath(path string) string {
	parts := strings.Split(path, "/")
	for i, p := range parts {
		if name, ok := strings.CutPrefix(p, ":"); ok {
			parts[i] = "{" + name + "}"
		}
	}
	return strings.Join(parts, "/")
}

func (r *route) operation(named schemas) map[string]any {
	params := []any{}
	add := func(name, in string, required bool) {
		params = append(params, map[string]any{"name": name, "in": in, "required": required, "schema": map[string]any{"type": "string"}})
	}
	for p := range strings.SplitSeq(r.path, "/") {
		if name, ok := strings.CutPrefix(p, ":"); ok {
			add(name, "path", true)
		}
	}
	for _, name := range r.query {
		add(name, "query", false)
	}
	switch {
	case r.write && !r.open:
		add(api.HeaderKey, "header", false)
	case r.websocket:
		add(api.HeaderMinIndex, "header", false)
	case r.stream:
		add(api.HeaderLastEvent, "header", false)
	case !r.open:
		add(paramConsistent, "query", false)
		add(api.HeaderMinIndex, "header", false)
	}
	security := []any{map[string]any{"token": []string{}}}
	if r.open {
		security = []any{}
	}
	form, done := shapes[r.method+" "+r.path], map[string]any{"description": "Success."}
	if form.out != nil {
		done["content"] = map[string]any{api.ContentTypeJSON: map[string]any{"schema": named.of(form.out)}}
	}
	success := "2XX"
	if r.websocket {
		success = "101"
	}
	op := map[string]any{"summary": r.about, "parameters": params, "security": security, "responses": map[string]any{
		success: done,
		"default": map[string]any{"description": "The request was rejected or failed.", "content": map[string]any{
			api.ContentTypeJSON: map[string]any{"schema": map[string]any{"$ref": "#/components/schemas/Error"}}}},
	}}
	media := r.body
	if media == nil && form.in != nil {
		media = jsonBody
	}
	if len(media) > 0 {
		content := map[string]any{}
		for _, m := range media {
			content[m] = map[string]any{}
			if m == api.ContentTypeJSON && form.in != nil {
				content[m] = map[string]any{"schema": named.request(form.in)}
			}
		}
		op["requestBody"] = map[string]any{"content": content}
	}
	return op
}

func errorSchema() map[string]any {
	text := map[string]any{"type": "string"}
	return map[string]any{"type": "object", "required": []string{"error"}, "properties": map[string]any{
		"error": map[string]any{"type": "object", "required": []string{"code", "message"}, "properties": map[string]any{
			"code": text, "message": text, "field": text, "hint": text, "request_id": text}}}}
}
