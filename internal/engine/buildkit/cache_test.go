package buildkit

import (
	"context"
	"io"
	"slices"
	"testing"

	control "github.com/moby/buildkit/api/services/control"
	"google.golang.org/grpc"
)

// pruner is a fake BuildKit that removes records that have no children.
type pruner struct {
	control.ControlClient
	children map[string]string
	asked    [][]string
}

type pruned struct {
	grpc.ClientStream
	left int
}

func (p *pruned) Recv() (*control.UsageRecord, error) {
	if p.left == 0 {
		return nil, io.EOF
	}
	p.left--
	return &control.UsageRecord{}, nil
}

func (p *pruner) Prune(_ context.Context, in *control.PruneRequest, _ ...grpc.CallOption) (control.Control_PruneClient, error) {
	p.asked = append(p.asked, in.Filter)
	for id, child := range p.children {
		if _, found := p.children[child]; !found && slices.Contains(in.Filter, "id=="+id) {
			delete(p.children, id)
			return &pruned{left: 1}, nil
		}
	}
	return &pruned{}, nil
}

// BuildKit can hang permanently if a client disconnects while it prunes several records.
func TestPruneRemovesOneEntryPerRequest(t *testing.T) {
	t.Parallel()
	p := &pruner{children: map[string]string{"a": "b", "b": "c", "c": "", "used": "in use", "in use": ""}}
	if err := prune(t.Context(), p, []string{"a", "b", "c", "used"}, false); err != nil || len(p.children) != 2 {
		t.Errorf("left are %v, %v", p.children, err)
	}
	if slices.ContainsFunc(p.asked, func(filter []string) bool { return len(filter) != 1 }) {
		t.Errorf("asked for %q", p.asked)
	}
}
