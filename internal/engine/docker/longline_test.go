package docker

import (
	"slices"
	"strings"
	"testing"
	"time"

	control "github.com/moby/buildkit/api/services/control"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The parts of a long line are masked separately, so a secret must not be split across two parts.
func TestALongLineIsNotBrokenInAWord(t *testing.T) {
	t.Parallel()
	begin, end := strings.Repeat("x", maxLine-5)+" hunt", "er22 and more"
	want := []string{strings.Repeat("x", maxLine-5) + " ", "hunter22 and more"}
	var got []string
	s := &logStream{to: &logLines{fn: func(_ time.Time, _ bool, line string) error { got = append(got, line); return nil }}}
	for _, piece := range []string{begin, end + "\n"} {
		if _, err := s.Write([]byte("2026-01-02T03:04:05Z " + piece)); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("a container's line is broken before %q", got[len(got)-1])
	}
	var said lines
	o := &buildOutput{progress: said.progress, began: func(span) {}, steps: map[string]*buildStep{}}
	o.status(&control.StatusResponse{Vertexes: []*control.Vertex{{Digest: "a", Name: "RUN a", Started: timestamppb.Now()}},
		Logs: []*control.VertexLog{{Vertex: "a", Msg: []byte(begin + "e")}, {Vertex: "a", Msg: []byte(end[1:] + "\n")}}})
	if !slices.Equal(said.text[1:], want) {
		t.Errorf("a build's line is broken before %q", said.text[len(said.text)-1])
	}
	if got := title("RUN " + strings.Repeat("x", maxTitle-10) + " hunter22"); strings.Contains(got, "hunt") || len(got) < maxTitle-10 {
		t.Errorf("a step's name is broken in a word: %q", got)
	}
}
