package fsm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// Texts returns the values of the settings by name, formatted as a user would type them. Settings without a value are omitted.
func (s Settings) Texts() (map[string]string, error) {
	encoded, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}
	var named map[string]any
	in := json.NewDecoder(bytes.NewReader(encoded))
	in.UseNumber() // keep large numbers from being formatted as 1e+09
	if err := in.Decode(&named); err != nil {
		return nil, fmt.Errorf("decode settings: %w", err)
	}
	flat := map[string]string{}
	for name, v := range named {
		switch v := v.(type) {
		case nil: // an empty group
		case map[string]any:
			for key, v := range v {
				flat[name+"."+key] = fmt.Sprint(v)
			}
		case []any:
			texts := make([]string, len(v))
			for i, one := range v {
				texts[i] = fmt.Sprint(one)
			}
			flat[name] = strings.Join(texts, ",")
		default:
			flat[name] = fmt.Sprint(v)
		}
	}
	return flat, nil
}
