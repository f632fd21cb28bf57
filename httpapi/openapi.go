package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

func (s *server) GetOpenAPI(c *rest.Call, _ *fsm.State) error {
	c.Send(http.StatusOK, s.document)
	return nil
}

// document returns the OpenAPI document of api.Routes.
func document() []byte {
	paths, named := map[string]map[string]any{}, schemas{"Error": errorSchema()}
	for i := range api.Routes {
		r := &api.Routes[i]
		path := openPath(r.Path)
		if paths[path] == nil {
			paths[path] = map[string]any{}
		}
		paths[path][strings.ToLower(r.Method)] = operation(r, named)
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

func operation(r *api.Route, named schemas) map[string]any {
	params := []any{}
	add := func(name, in string, required bool) {
		params = append(params, map[string]any{"name": name, "in": in, "required": required, "schema": map[string]any{"type": "string"}})
	}
	for p := range strings.SplitSeq(r.Path, "/") {
		if name, ok := strings.CutPrefix(p, ":"); ok {
			add(name, "path", true)
		}
	}
	for _, name := range r.Query {
		add(name, "query", false)
	}
	switch {
	case r.Write && !r.Public:
		add(api.HeaderKey, "header", false)
	case r.WebSocket:
		add(api.HeaderMinIndex, "header", false)
	case r.Stream:
		add(api.HeaderLastEvent, "header", false)
	case !r.Public:
		add(rest.ParamConsistent, "query", false)
		add(api.HeaderMinIndex, "header", false)
	}
	security := []any{map[string]any{"token": []string{}}}
	if r.Public {
		security = []any{}
	}
	done := map[string]any{"description": "Success."}
	if r.Response != nil {
		done["content"] = map[string]any{api.ContentTypeJSON: map[string]any{"schema": named.of(r.Response)}}
	}
	success := "2XX"
	if r.WebSocket {
		success = "101"
	}
	op := map[string]any{"summary": r.Summary, "parameters": params, "security": security, "responses": map[string]any{
		success: done,
		"default": map[string]any{"description": "The request was rejected or failed.", "content": map[string]any{
			api.ContentTypeJSON: map[string]any{"schema": map[string]any{"$ref": "#/components/schemas/Error"}}}},
	}}
	media := r.Media
	if media == nil && r.Request != nil {
		media = []string{api.ContentTypeJSON}
	}
	if len(media) > 0 {
		content := map[string]any{}
		for _, m := range media {
			content[m] = map[string]any{}
			if m == api.ContentTypeJSON && r.Request != nil {
				content[m] = map[string]any{"schema": named.request(r.Request)}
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
