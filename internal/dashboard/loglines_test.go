package dashboard

import (
	"testing"

	"kontiki/api"
)

// What the cluster itself says in a log is no output of a program: its level is shown, and not read.
func TestALineOfTheClusterItself(t *testing.T) {
	rows := logRows([]api.LogLine{{Node: "n2", Line: "error the lines of this node cannot be read now"}, {Node: "n1", Stream: api.StreamStderr, Line: "error of a program"}}, nil, "")
	if got := rows[0]; !got.Wrong || got.Parts[0].Text != "the lines of this node cannot be read now" {
		t.Errorf("%+v", got)
	}
	if got := rows[1]; got.Wrong || got.Parts[0].Text != "error of a program" {
		t.Errorf("%+v", got)
	}
}
