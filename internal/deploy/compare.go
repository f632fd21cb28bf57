package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/fsm"
)

// Difference is one changed value; "" means unset.
type Difference struct{ Name, Was, Is string }

// Differences returns the entries that differ between two maps, sorted by name.
func Differences(was, is map[string]string) (out []Difference) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(is))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if was[name] != is[name] {
			out = append(out, Difference{name, was[name], is[name]})
		}
	}
	return out
}

// Settings returns the values of the settings that Diff reports as changed, by their keys in kontiki.yaml. It omits
// passwords, variables and domains.
func Settings(before, after fsm.Spec) []Difference {
	was, is := map[string]string{}, map[string]string{}
	for _, key := range before.ChangedKeys(after) {
		showSetting(was, before, key)
		showSetting(is, after, key)
	}
	return Differences(was, is)
}

func showSetting(out map[string]string, spec fsm.Spec, key string) {
	switch value := spec.Setting(key); {
	case value == nil || key == "domains":
	case key == "access.users":
		out[key] = strings.Join(slices.Sorted(maps.Keys(spec.Edge.Access.Users)), ", ")
	case key == "resources.milli_cpu":
		out["resources.cpus"] = fmt.Sprint(float64(spec.Container.Resources.MilliCPU) / 1000)
	default:
		encoded, _ := json.Marshal(value) // cannot fail: the API sends specs as JSON
		flatten(out, key, encoded)
	}
}

// flatten adds a JSON value under key, or each member of an object under key.name.
func flatten(out map[string]string, key string, value json.RawMessage) {
	var members map[string]json.RawMessage
	var text string
	switch {
	case json.Unmarshal(value, &members) == nil && len(members) > 0:
		for name, member := range members {
			flatten(out, key+"."+name, member)
		}
	case value[0] == '"' && json.Unmarshal(value, &text) == nil:
		out[key] = text
	default:
		out[key] = string(value)
	}
}
