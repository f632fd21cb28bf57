package nodeconf

import (
	"strings"

	"kontiki/fsm"
)

// ParseLabels parses name=value pairs that are separated by commas.
func ParseLabels(text string) (map[string]string, error) {
	labels := map[string]string{}
	for pair := range strings.SplitSeq(text, ",") {
		if pair = strings.TrimSpace(pair); pair != "" {
			name, value, _ := strings.Cut(pair, "=")
			labels[name] = value
		}
	}
	return labels, fsm.CheckNodeLabels(labels)
}
