package reconcile

import (
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

// runService deploys one service whose image declares the given volumes.
func runService(t *testing.T, service fsm.Service, declared ...string) *shop {
	s := newShop(t, fsm.DefaultSettings())
	s.queue([]fsm.Service{service}, false)
	s.settle()
	image := s.live("web").Artifact.Image
	s.must(fsm.ImageDescribe{ID: image.ID, Declares: *fsm.Declared(declared)})
	return s
}

func webService() fsm.Service { return fsmtest.Service("web", "1", fsm.Route{}) }

// away makes the nodes unreachable, but not lost.
func (s *shop) away(nodes ...string) {
	for _, n := range nodes {
		s.silent[n] = s.f.State().Settings().NodeAway.Std()
	}
}

func placements(bodies []fsm.Body) (nodes []string) {
	for _, b := range bodies {
		if o, ok := b.(fsm.RepairOrder); ok && o.Repair == fsm.RepairPlace {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

func TestOnlyStatelessWebServicesFailOverEarly(t *testing.T) {
	withVolume, twoReplicas := webService(), webService()
	withVolume.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	twoReplicas.Spec.Replicas = 2
	for name, tt := range map[string]struct {
		service  fsm.Service
		declared []string
		want     int
	}{
		"web service":                  {webService(), nil, 1},
		"worker":                       {fsmtest.Service("web", "1"), nil, 0},
		"volume":                       {withVolume, nil, 0},
		"image volume":                 {webService(), []string{"/data"}, 0},
		"another replica is reachable": {twoReplicas, nil, 0},
	} {
		s := runService(t, tt.service, tt.declared...)
		s.away(s.live("web").Instances[0].Node)
		if got := placements(append(s.pass(Observation{}), s.pass(Observation{})...)); len(got) != tt.want {
			t.Errorf("%s: placed on %v, want %d placements", name, got, tt.want)
		}
	}
}

func TestFailoverSkipsAReplacementThatIsUnreachableToo(t *testing.T) {
	s := runService(t, webService())
	s.away(s.live("web").Instances[0].Node)
	first := placements(s.pass(Observation{}))
	s.away(first...)
	if second := placements(s.pass(Observation{})); len(first) != 1 || len(second) != 1 || first[0] == second[0] {
		t.Errorf("placed on %v and then on %v", first, second)
	}
}

// After a partition, the surplus replica is retired only once both replicas are found healthy.
func TestFailoverIsUndoneAfterAPartition(t *testing.T) {
	s := runService(t, webService())
	original := s.live("web").Instances[0].Node
	s.away(original)
	s.settle()
	d := s.live("web")
	if len(d.Instances) != 2 {
		t.Fatalf("the instances are %+v, want the unreachable one and its replacement", d.Instances)
	}
	replacement := d.Instances[slices.IndexFunc(d.Instances, func(i fsm.Instance) bool { return i.Node != original })].Node
	o := Observation{Inventories: map[string]inventory.Report{replacement: {}}, Complete: map[string]map[string]bool{replacement: {d.ID: true}}}
	s.pass(o)
	s.silent[original] = 0
	if s.pass(o); len(s.live("web").Instances) != 2 {
		t.Fatalf("a replica was retired before node %s reported", original)
	}
	o.Complete[original] = map[string]bool{d.ID: true}
	if s.pass(o); len(s.live("web").Instances) != 1 || !s.live("web").Serves(original) {
		t.Errorf("the instances are %+v, want only the original on %s", s.live("web").Instances, original)
	}
}

func TestImageIsKeptOnTheNodeThatTakesOver(t *testing.T) {
	s := runService(t, webService())
	fetches := func(after time.Duration) (nodes []string) {
		for _, b := range s.pass(Observation{Now: s.live("web").EndedAt() + fsm.Time(after.Milliseconds())}) {
			if o, ok := b.(fsm.RepairOrder); ok && o.Repair == fsm.RepairFetchImage {
				nodes = append(nodes, o.Node)
			}
		}
		return nodes
	}
	if got := fetches(standbyAfter - time.Second); len(got) > 0 {
		t.Errorf("the image of a new deployment is copied to %v", got)
	}
	first := append(fetches(standbyAfter), fetches(standbyAfter)...)
	s.settle()
	if again := fetches(standbyAfter); len(first) != 1 || len(again) > 0 || s.live("web").Standby != first[0] {
		t.Fatalf("the image is copied to %v and then to %v, and the standby is %q", first, again, s.live("web").Standby)
	}
	s.must(fsm.NodeDrain{ID: first[0]})
	second := fetches(standbyAfter)
	s.settle()
	s.must(fsm.NodeDrain{ID: first[0], Undrain: true})
	s.away(s.live("web").Instances[0].Node)
	if placed := placements(s.pass(Observation{})); len(second) != 1 || second[0] == first[0] || !slices.Equal(placed, second) {
		t.Errorf("after node %s was drained, the image is copied to %v and the replacement starts on %v", first[0], second, placed)
	}
}
