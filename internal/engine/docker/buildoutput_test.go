package docker

import (
	"slices"
	"strings"
	"testing"
	"time"

	control "github.com/moby/buildkit/api/services/control"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestBuildOutputBecomesLines(t *testing.T) {
	t.Parallel()
	began := time.Unix(1_700_000_000, 0)
	at := func(seconds float64) *timestamppb.Timestamp {
		return timestamppb.New(began.Add(time.Duration(seconds * float64(time.Second))))
	}
	var said lines
	ran := map[string]span{}
	o := &buildOutput{progress: said.progress, began: func(s span) { ran[s.Name] = s }, steps: map[string]*buildStep{}, lines: map[string]string{"[2/2] RUN make": "Dockerfile:3: "}}
	for _, s := range []*control.StatusResponse{
		{Vertexes: []*control.Vertex{{Digest: "i", Name: "[internal] load build context", Started: at(0), Completed: at(0.1)}, {Digest: "a", Name: "[1/2] FROM a"},
			{Digest: "b", Name: "[2/2] RUN make"}, {Digest: "c", Name: "[other 1/1] COPY a /"}}},
		{Vertexes: []*control.Vertex{{Digest: "a", Name: "[1/2] FROM a", Started: at(0.1)}}, Statuses: []*control.VertexStatus{{ID: "sha256:1", Vertex: "a"}, {ID: "sha256:1", Vertex: "a"}}},
		{Vertexes: []*control.Vertex{{Digest: "a", Name: "[1/2] FROM a", Started: at(0.1), Completed: at(3.5)}, {Digest: "c", Name: "[other 1/1] COPY a /", Started: at(1), Completed: at(1), Cached: true}}},
		{Vertexes: []*control.Vertex{{Digest: "b", Name: "[2/2] RUN make", Started: at(4)}}, Logs: []*control.VertexLog{{Vertex: "b", Msg: []byte("half")}, {Vertex: "b", Msg: []byte(" a line\r\n10%\r100%\n\n\x1b[91mthe end\x1b[0m")}}},
		{Vertexes: []*control.Vertex{{Digest: "b", Name: "[2/2] RUN make", Started: at(4), Completed: at(9), Error: "exit code: 1"}}},
	} {
		o.status(s)
	}
	want := []string{"[1/2] FROM a", "sha256:1", "[1/2] FROM a: took 3.4s", "[other 1/1] COPY a / CACHED", "[2/2] RUN make", "half a line", "100%", "", "the end"}
	if !slices.Equal(said.text, want) || !slices.Equal(said.percents, []int{0, 0, 33, 66, 66, 66, 66, 66, 66}) {
		t.Errorf("said %q at %v", said.text, said.percents)
	}
	if step, place, last := o.failed(); step != "[2/2] RUN make" || place != "Dockerfile:3: " || !slices.Equal(last, []string{"half a line", "100%", "the end"}) {
		t.Errorf("failed is %q at %q: %q", step, place, last)
	}
	if s := ran["[1/2] FROM a"]; len(ran) != 4 || !s.From.Equal(at(0.1).AsTime()) || !s.To.Equal(at(3.5).AsTime()) || !ran["[other 1/1] COPY a /"].Cached || !ran["[2/2] RUN make"].Failed {
		t.Errorf("steps ran %v", ran)
	}
}

// A failed step's error output is reported, however much it writes to its other stream. Lines from the two streams are
// not mixed.
func TestBothStreamsOfAFailedStepAreTold(t *testing.T) {
	t.Parallel()
	var said lines
	o := &buildOutput{progress: said.progress, began: func(span) {}, steps: map[string]*buildStep{}}
	now := timestamppb.Now()
	name := "[2/2] RUN set -e;     make " + strings.Repeat("all ", 100)
	log := func(stream int64, text string) *control.VertexLog {
		return &control.VertexLog{Vertex: "a", Stream: stream, Msg: []byte(text)}
	}
	o.status(&control.StatusResponse{Vertexes: []*control.Vertex{{Digest: "a", Name: name, Started: now}},
		Logs: []*control.VertexLog{log(1, "compil"), log(2, "main.c:3: no ';'\n"), log(1, "ing\n2\n3\n4\n\n")}})
	o.status(&control.StatusResponse{Vertexes: []*control.Vertex{{Digest: "a", Name: name, Started: now, Completed: now, Error: "exit code: 1"}},
		Logs: []*control.VertexLog{log(1, "5")}})
	o.status(&control.StatusResponse{Logs: []*control.VertexLog{log(2, "gone")}})
	step, _, last := o.failed()
	if !slices.Equal(last, []string{"main.c:3: no ';'", "3", "4", "5", "gone"}) || !slices.Contains(said.text, "compiling") {
		t.Errorf("%q of %q", last, said.text)
	}
	if !strings.HasPrefix(step, "[2/2] RUN set -e; make all") || len(step) > 200 || said.text[0] != step {
		t.Errorf("the step is %q, in the log %q", step, said.text[0])
	}
}

// BuildKit is considered hung if it is silent while loading files. Later in the build, silence is normal.
func TestSilenceMeansNothingOnceABuildHasBegun(t *testing.T) {
	t.Parallel()
	now := timestamppb.Now()
	for name, begun := range map[string]bool{"[internal] load build definition from Dockerfile": false, "[internal] load .dockerignore": false, "[internal] load build context": false,
		"[internal] load metadata for registry.example.org/base:1": true, "[1/2] FROM registry.example.org/base:1": true, "[2/2] RUN make": true} {
		o := &buildOutput{progress: (&lines{}).progress, began: func(span) {}, steps: map[string]*buildStep{}}
		for _, v := range []*control.Vertex{{Digest: "a", Name: name, Started: now}, {Digest: "a", Name: name, Started: now, Completed: now}} {
			if o.status(&control.StatusResponse{Vertexes: []*control.Vertex{v}}); o.begun() != begun {
				t.Errorf("%s, completed %v: begun is %v", name, v.Completed != nil, o.begun())
			}
		}
	}
}
