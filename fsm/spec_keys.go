package fsm

import (
	"reflect"
	"slices"
	"strings"
)

// specFields maps the key of each setting, such as "port" or "health.path", to its index path in Spec. Variables are not
// included: their values are encrypted and cannot be compared.
var specFields = func() map[string][]int {
	fields := map[string][]int{}
	var walk func(t reflect.Type, prefix string, index []int)
	walk = func(t reflect.Type, prefix string, index []int) {
		for i := range t.NumField() {
			f, at := t.Field(i), append(slices.Clone(index), i)
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch {
			case prefix+name == "env":
			case f.Type.Kind() != reflect.Struct:
				fields[prefix+name] = at
			case name == "container" || name == "runtime" || name == "edge":
				// These structs add no prefix, because their fields are top-level keys in kontiki.yaml.
				walk(f.Type, prefix, at)
			default:
				walk(f.Type, prefix+name+".", at)
			}
		}
	}
	walk(reflect.TypeFor[Spec](), "", nil)
	return fields
}()

// ChangedKeys returns the sorted keys of the settings that differ between s and other, such as "port" or "health.path".
// Variables are not compared, and an empty list equals a missing list.
func (s Spec) ChangedKeys(other Spec) (keys []string) {
	a, b := reflect.ValueOf(s.sorted()), reflect.ValueOf(other.sorted())
	for _, key := range sortedKeys(specFields) {
		x, y := a.FieldByIndex(specFields[key]), b.FieldByIndex(specFields[key])
		empty := (x.Kind() == reflect.Slice || x.Kind() == reflect.Map) && x.Len()+y.Len() == 0
		if !empty && !reflect.DeepEqual(x.Interface(), y.Interface()) {
			keys = append(keys, key)
		}
	}
	return keys
}

// WithKeys returns s with the named settings copied from another spec. Unknown keys are ignored.
func (s Spec) WithKeys(from Spec, keys ...string) Spec {
	for _, key := range keys {
		if index, ok := specFields[key]; ok {
			reflect.ValueOf(&s).Elem().FieldByIndex(index).Set(reflect.ValueOf(from).FieldByIndex(index))
		}
	}
	return s
}

// Setting returns the value of a setting that ChangedKeys names, or nil if JSON omits it as unset.
func (s Spec) Setting(key string) any {
	index, ok := specFields[key]
	if !ok {
		return nil
	}
	value := reflect.ValueOf(s).FieldByIndex(index)
	if value.IsZero() && strings.Contains(reflect.TypeOf(s).FieldByIndex(index).Tag.Get("json"), ",omit") {
		return nil
	}
	return value.Interface()
}
