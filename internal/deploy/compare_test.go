package deploy

import (
	"reflect"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/config"
)

// Every spec field is reported under a key that exists in kontiki.yaml.
func TestEveryFieldOfASpecIsCompared(t *testing.T) {
	var at []int
	specs := map[string]fsm.Spec{}
	var walk func(typ reflect.Type, name string)
	fill := func(v reflect.Value) {
		switch v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		case reflect.Map:
			v.Set(reflect.MakeMap(v.Type()))
			value := reflect.New(v.Type().Elem()).Elem()
			if value.Kind() == reflect.String {
				value.SetString("x")
			}
			v.SetMapIndex(reflect.ValueOf("x"), value)
		default:
			v.SetInt(7000)
		}
	}
	walk = func(typ reflect.Type, name string) {
		for i := range typ.NumField() {
			at = append(at, i)
			f := typ.Field(i)
			if f.Type.Kind() == reflect.Struct {
				walk(f.Type, name+f.Name+".")
			} else if f.Name != "Compose" && f.Name != "Postgres" && name != "Network." && name != "Container.DefaultLimits." { // not settings of kontiki.yaml
				spec := fsm.DefaultSpec()
				fill(reflect.ValueOf(&spec).Elem().FieldByIndex(at))
				specs[name+f.Name] = spec
			}
			at = at[:len(at)-1]
		}
	}
	walk(reflect.TypeFor[fsm.Spec](), "")
	delete(specs, "Env") // variables are compared separately
	delete(specs, "Domains")
	if len(specs) < 30 {
		t.Fatalf("only %d fields were found", len(specs))
	}
	for name, spec := range specs {
		differs := Settings(fsm.DefaultSpec(), spec)
		if len(differs) == 0 {
			t.Errorf("a change of %s is not shown", name)
		}
		for _, d := range differs {
			key, _, _ := strings.Cut(d.Name, ".")
			if _, err := config.ReadProject([]byte(key+": {unheard-of: 1}\n"), config.Reading{File: "kontiki.yaml"}); err != nil && strings.Contains(err.Error(), key+": unknown key") {
				t.Errorf("%s is shown as %s, which is not a key: %v", name, key, err)
			}
		}
	}
}
