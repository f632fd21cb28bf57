package httpapi

import (
	"encoding/json"
	"reflect"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// schemas generates JSON schemas that match the output of encoding/json. Named types become reusable components.
type schemas map[string]any

var own = map[reflect.Type]any{
	reflect.TypeFor[fsm.Time]():        map[string]any{"type": []string{"string", "null"}, "format": "date-time"},
	reflect.TypeFor[fsm.Millis]():      map[string]any{"type": "string", "description": "A duration such as 1m30s."},
	reflect.TypeFor[fsm.Replicas]():    map[string]any{"type": []string{"integer", "string"}, "description": "The number of replicas: an integer, \"all\" or \"auto\"."},
	reflect.TypeFor[json.RawMessage](): map[string]any{},
	reflect.TypeFor[errs.Code]():       map[string]any{"type": "string"},
}

// of returns the schema of a type.
func (s schemas) of(t reflect.Type) map[string]any {
	if known, ok := own[t]; ok {
		return known.(map[string]any)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return map[string]any{"anyOf": []any{s.of(t.Elem()), map[string]any{"type": "null"}}}
	case reflect.Struct:
		return s.named(t)
	case reflect.Map:
		return map[string]any{"type": []string{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return map[string]any{"type": []string{"string", "null"}, "contentEncoding": "base64"}
		}
		return map[string]any{"type": []string{"array", "null"}, "items": s.of(t.Elem())}
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Interface:
		return map[string]any{}
	}
	return map[string]any{"type": "integer"}
}

// named returns a reference to a struct's schema. Generic types, such as pages, are inlined instead.
func (s schemas) named(t reflect.Type) map[string]any {
	name := t.String() // such as fsm.Project
	if t == reflect.TypeFor[inventory.Zombie]() {
		name = "inventory.Stray" // keep the name that the published OpenAPI document uses
	}
	if strings.Contains(name, "[") {
		return s.object(t)
	}
	if _, known := s[name]; !known {
		s[name] = nil // a type may refer to itself
		s[name] = s.object(t)
	}
	return map[string]any{"$ref": "#/components/schemas/" + name}
}

// object returns the schema of a struct. Fields that are never omitted are required.
func (s schemas) object(t reflect.Type) map[string]any {
	properties, required := map[string]any{}, []string{}
	s.fields(t, properties, &required)
	return map[string]any{"type": "object", "properties": properties, "required": required}
}

func (s schemas) fields(t reflect.Type, properties map[string]any, required *[]string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported():
		case f.Anonymous && name == "":
			s.fields(f.Type, properties, required)
		default:
			if _, again := properties[name]; !again && !strings.Contains(options, "omit") {
				*required = append(*required, name)
			}
			properties[name] = s.of(f.Type) // a struct's own fields are added last, so they override embedded fields
		}
	}
}

// request returns the schema of a request body. No field is required: an omitted field keeps its current or default
// value.
func (s schemas) request(t reflect.Type) map[string]any {
	whole := s.object(t)
	delete(whole, "required")
	return whole
}
