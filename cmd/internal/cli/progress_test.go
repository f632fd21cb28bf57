package cli

import (
	"bytes"
	"testing"
)

func TestDumbTerminalsGetNoBar(t *testing.T) {
	var out bytes.Buffer
	a := &App{Err: &out, Terminal: true, Getenv: func(key string) string { return map[string]string{"TERM": "dumb"}[key] }}
	b := a.NewBar()
	b.Draw(50, "building")
	if b.Clear(); out.Len() > 0 {
		t.Errorf("got %q", &out)
	}
}
