package dashboard

import (
	"testing"

	"kontiki/api"
)

// A log line from Kontiki itself is not program output: its level is shown as a style and removed from the text.
func TestStepLogLineHasItsLevel(t *testing.T) {
	rows := logRows([]api.LogLine{{Node: "n2", Line: "error the lines of this node cannot be read now"}, {Node: "n1", Stream: api.StreamStderr, Line: "error of a program"},
		{Node: "n1", Stream: api.StreamBuild, Service: "web", Phase: "building", Line: "info started"}}, nil, "")
	if got := rows[0]; !got.IsError || got.Parts[0].Text != "the lines of this node cannot be read now" {
		t.Errorf("%+v", got)
	}
	if got := rows[2]; got.From != "web building" || got.Parts[0].Text != "started" {
		t.Errorf("%+v", got)
	}
	if got := rows[1]; got.IsError || got.Parts[0].Text != "error of a program" {
		t.Errorf("%+v", got)
	}
}
