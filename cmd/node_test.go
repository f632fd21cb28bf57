package cmd

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestDrainShowsItsPlanAndWaits(t *testing.T) {
	serving := api.DrainPlan{Node: "n1", State: fsm.NodeReady, Moves: []api.DrainMove{
		{Project: "app", Number: 4}, {Project: "hello", Number: 1, Stay: []string{"n2"}}, {Project: "shop", Number: 2, To: []string{"n3"}, Stay: []string{"n2"}}, {Project: "shop", Number: 3, Preview: true, To: []string{"n3"}, Folders: []string{"./uploads"}},
		{Project: "shop", Number: 4, Preview: true}, {Project: "shop", Number: 5, Preview: true, Stay: []string{"n2"}}, {Project: "store", Number: 6, Volumes: true, Stay: []string{"n2"}}}}
	draining, drained := serving, api.DrainPlan{Node: "n1", State: fsm.NodeDrained, Drain: fsm.NodeDrained, Moves: []api.DrainMove{}}
	draining.State, draining.Drain, draining.Moves = fsm.NodeDraining, fsm.NodeDraining, serving.Moves[:1]
	want := `Plan for node n1, which is ready:
  ! deployment 4 of project app runs only on this node, and stays on it until another node can run it
  - deployment 1 of project hello stops on this node; it also runs on n2
  ~ deployment 2 of project shop moves to n3; it also runs on n2
  ~ preview 3 of project shop moves to n3
    ! its changes to ./uploads do not move to another node; use a volume for data
  ! preview 4 of project shop runs only on this node, and stays on it until another node can run it
  - preview 5 of project shop stops on this node; it also runs on n2
  ! deployment 6 of project store has volumes on this node, so the drain will not complete without --move-volumes
    no new replicas will be scheduled on this node
`
	k := &fakeCluster{t: t, plans: []api.DrainPlan{serving, draining, drained}}
	k.run(cli.ExitUsage, "node drain n1", want+"kontiki: ", "Drain node n1?", "--yes")
	k.plans = []api.DrainPlan{serving, draining, drained}
	k.asked = nil
	k.run(cli.ExitOK, "node drain n1 --yes", "1 replica is left on node n1: app", "node n1 is drained", "kontiki node undrain n1")
	k.wantAsked("GET /api/cluster/peers/n1/drain?consistent=true", "POST /api/cluster/peers/n1/drain", "GET /api/cluster/peers/n1/drain", "GET /api/cluster/peers/n1/drain")
	k.run(cli.ExitOK, "node drain n1 --yes", "is already drained")
	k.plans = []api.DrainPlan{serving, draining}
	k.run(cli.ExitOK, "node drain n1 --yes --detach", "node n1 is draining")
	k.plans = []api.DrainPlan{serving}
	k.run(cli.ExitFailed, "node drain n1 --yes", "the drain was cancelled", "was undrained")
	lost := draining
	lost.State = fsm.NodeLost
	k.plans = []api.DrainPlan{lost}
	k.run(cli.ExitUnreachable, "node drain n1 --yes", "is unreachable", "kontiki peers remove n1")
	bound := draining
	bound.Moves = []api.DrainMove{{Project: "db", Number: 1, Volumes: true}, {Project: "shop", Service: "sidecar", Volumes: true, StaysWith: "web"}}
	k.plans = []api.DrainPlan{bound}
	k.run(cli.ExitOK, "node drain n1 --yes", "shares files with service web, and stays", "volumes on it", ": db, shop/sidecar", "kontiki node undrain n1")
	k.run(cli.ExitOK, "node undrain n1", "node n1 is ready")
}

func TestUndrainStopsTheVolumeMoves(t *testing.T) {
	var moves atomic.Int32
	env := respondingNode(t, func(r *http.Request) any {
		switch {
		case r.URL.Path == "/api/volumes":
			return api.Volumes{Items: []api.Volume{{Project: "blog", Node: "n1"}, {Project: "shop", Node: "n1"}}}
		case strings.HasSuffix(r.URL.Path, "/move"):
			if r.Method == http.MethodPost {
				moves.Add(1)
			}
			return api.VolumeMove{From: "n1", To: "n2", Phase: fsm.RestoreComplete}
		case strings.HasSuffix(r.URL.Path, "/drain") && moves.Load() == 0: // the node is undrained during the first move
			return api.DrainPlan{Node: "n1", Drain: fsm.NodeDraining}
		}
		return struct{}{}
	})
	code, _, messages := cmdline{args: strings.Fields("node drain n1 --move-volumes --yes"), env: env}.run(t)
	if code != cli.ExitFailed || moves.Load() != 1 || !strings.Contains(messages, "was undrained") {
		t.Errorf("exit code %d after %d moves:\n%s", code, moves.Load(), messages)
	}
}

func TestADrainFailsIfItLeavesVolumesThatWereMeantToMove(t *testing.T) {
	for name, test := range map[string]struct {
		moves []api.DrainMove
		move  any
		want  int
	}{
		"a project without replicas": {nil, errs.New(errs.Conflict, "no live deployment"), cli.ExitFailed},
		"a service that was omitted": {[]api.DrainMove{{Project: "shop", Volumes: true}}, api.VolumeMove{From: "n1", Phase: fsm.RestoreComplete}, cli.ExitFailed},
		"a standby":                  {[]api.DrainMove{{Project: "shop", Role: api.RoleStandby}}, errs.New(errs.Conflict, "replicated"), cli.ExitOK},
		"a replica without volumes":  {[]api.DrainMove{{Project: "shop", To: []string{"n2"}}}, errs.New(errs.Conflict, "deploying"), cli.ExitFailed},
		"a failed check":             {[]api.DrainMove{{Project: "shop", Role: api.RoleStandby}}, errs.New(errs.Internal, "failed"), cli.ExitFailed},
		"a former replica":           {nil, errs.New(errs.NotFound, "no volumes"), cli.ExitOK},
	} {
		var drained atomic.Bool
		env := respondingNode(t, func(r *http.Request) any {
			drained.CompareAndSwap(false, r.Method == http.MethodPost)
			switch {
			case r.URL.Path == "/api/volumes":
				return api.Volumes{Items: []api.Volume{{Project: "shop", Node: "n1"}}}
			case strings.HasSuffix(r.URL.Path, "/move"):
				return test.move
			case strings.HasSuffix(r.URL.Path, "/drain") && (test.moves == nil || test.moves[0].To != nil && drained.Load()):
				return api.DrainPlan{Node: "n1", Drain: fsm.NodeDrained}
			case strings.HasSuffix(r.URL.Path, "/drain"):
				return api.DrainPlan{Node: "n1", Drain: fsm.NodeDraining, Moves: test.moves}
			}
			return struct{}{}
		})
		code, _, messages := cmdline{args: strings.Fields("node drain n1 --move-volumes --yes --json"), env: env}.run(t)
		if code != test.want || strings.Contains(messages, "still has volumes of shop") != (code != cli.ExitOK) {
			t.Errorf("%s: exit code %d:\n%s", name, code, messages)
		}
	}
}
