package httpapi_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
)

func TestComposePlansWarnOfUnmountedVolumes(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c, ctx := g.client(t, adminSecret, 0), t.Context()
	g.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("db", "0"))
	g.deployShop(t, "1", "db1")
	const unmount = "! service db: unmount volume data from /data: its data stays on the node"
	data := fsm.VolumeUse{Name: "data", Path: "/data", Service: "db", Kind: fsm.UsedByService}
	folder := data
	folder.IfExists = true
	for name, tt := range map[string]struct {
		uses []fsm.VolumeUse
		want bool
	}{"unknown": {nil, false}, "kept": {[]fsm.VolumeUse{data}, false}, "a folder that became a volume": {[]fsm.VolumeUse{folder}, false}, "removed": {[]fsm.VolumeUse{}, true}} {
		plan, err := c.PlanDeploy(ctx, "shop", api.PlanRequest{Services: []string{"db", "web"}, VolumeUses: tt.uses})
		if got := changeMessages(plan); err != nil || slices.Contains(got, unmount) != tt.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if plan, err := c.RollbackPlan(ctx, "shop", ""); err != nil || !slices.Contains(changeMessages(plan.Plan), unmount) {
		t.Errorf("the rollback's plan is %q, %v", changeMessages(plan.Plan), err)
	}
}

func TestDeletePlanNamesTheVolumesOfServices(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	g.deployShop(t, "1", "db1")
	// No node measures the volume.
	plan := func() []api.DeletedVolume {
		plan, err := g.client(t, adminSecret, 0).PlanVolumeDelete(t.Context(), "shop", "", "")
		if err != nil || plan.Permanent || len(plan.Items) != 1 {
			t.Fatalf("the plan is %+v: %v", plan, err)
		}
		return plan.Items
	}
	snapshot := func(number uint64, size int64) {
		g.must(t, fsm.SnapshotOrder{Project: "shop", Node: "n1"})
		g.must(t, fsm.SnapshotReport{Ref: g.replicas[0].State().VolumeSnapshot("shop", number).Ref(), Root: "sha256:" + strings.Repeat("a", 64), Size: size})
	}
	unknown := []api.DeletedVolume{{Name: "data", Node: "n1", Path: "/data"}}
	if got := plan(); !reflect.DeepEqual(got, unknown) {
		t.Errorf("without a snapshot, the plan is %+v", got)
	}
	if snapshot(1, 0); !reflect.DeepEqual(plan(), unknown) {
		t.Errorf("after an empty snapshot, the plan is %+v", plan())
	}
	snapshot(2, 4096)
	if got := plan()[0]; !got.Estimated || *got.Size != 4096 {
		t.Errorf("after a snapshot, the plan is %+v", got)
	}
	if g.must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway}); !plan()[0].Unreachable || plan()[0].CanFailOver {
		t.Errorf("while the node is away, the plan is %+v", plan())
	}
	g.must(t, fsm.ProjectDelete{Name: "shop"})
	if trash, err := g.client(t, adminSecret, 0).Trash(t.Context(), "shop"); err != nil || len(trash.Items) != 1 || !trash.Items[0].Unreachable {
		t.Errorf("while the node is away, the trash is %+v: %v", trash, err)
	}
}

func TestVolumeListNamesASnapshotInAnUnconfiguredBucket(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	g.deployShop(t, "1", "db1")
	var ref fsm.SnapshotRef
	for number := range uint64(2) {
		g.must(t, fsm.SnapshotOrder{Project: "shop", Node: "n1"})
		ref = g.replicas[0].State().VolumeSnapshot("shop", number+1).Ref()
		g.must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)})
	}
	want := func(snapshot, skipped uint64) {
		t.Helper()
		volumes, err := g.client(t, adminSecret, 0).Volumes(t.Context(), "shop")
		if err != nil || volumes.Items[0].Snapshot.Number != snapshot || volumes.Items[0].SkippedSnapshot != skipped {
			t.Errorf("got %+v, %v; want snapshot %d, skipping %d", volumes.Items, err, snapshot, skipped)
		}
	}
	g.must(t, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/shop"})
	want(2, 0)
	g.must(t, fsm.SnapshotCopy{Ref: ref, Node: "n1", Lost: true})
	want(1, 2)
}

func TestARestoreToAnotherNodeRequiresTheOwnersEngine(t *testing.T) {
	leader := twoNodesReport()
	g := current(t, 1, func(d *httpapi.Deps) { d.Monitor = leader })
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	leader.status.Nodes["n2"] = api.NodeSummary{Engine: "connection refused"}
	g.image(t, c, api.Deploy{Spec: api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}}, "n2")
	g.must(t, fsm.SnapshotCreate{Project: "app"})
	g.must(t, fsm.SnapshotReport{Ref: g.State().VolumeSnapshot("app", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	_, err := c.RestoreSnapshot(t.Context(), "app", 1, api.RestoreSnapshot{To: "n1", Confirm: "app"})
	if wantCode(t, err, errs.Conflict); !strings.Contains(errs.From(err).Hint, "kontiki node failover n2 app") {
		t.Errorf("the hint is %q", errs.From(err).Hint)
	}
}

func TestOperationsWarnOfDataOutsideVolumes(t *testing.T) {
	for name, compose := range map[string]bool{"a single container": false, "services": true} {
		leader := twoNodesReport()
		g := current(t, 1, func(d *httpapi.Deps) { d.Monitor = leader })
		c, ctx, service := g.client(t, adminSecret, 0), t.Context(), ""
		g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		web := fsmtest.Service("web", "1")
		web.Spec.Network.Private, web.Spec.Container.Overlap = true, true
		web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		if compose {
			service = "web"
			g.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web, fsmtest.Service("worker", "1"))
		} else {
			g.DeployImage(t, "shop", "n1", web.Spec)
		}
		live := g.State().ActiveOf(g.State().Project("shop"))
		leader.status.Nodes["n1"] = api.NodeSummary{DatabaseFiles: map[string]string{g.State().Workload(live, service).ID: "/app/app.db"}}
		check := func(what string, want bool, response any, err error) {
			t.Helper()
			if err != nil || strings.Contains(fmt.Sprint(response), "/app/app.db") != want {
				t.Errorf("%s, %s: got %+v, %v", name, what, response, err)
			}
		}
		add, err := c.PlanAddDatabase(ctx, "shop", api.AddDatabase{Engine: fsm.EnginePostgres})
		check("db add", true, add.Changes, err)
		move, err := c.MovePlan(ctx, "shop", api.MoveVolumes{To: "n2"})
		check("volume move", true, move.Warning, err)
		scale := fsm.ServiceUpdate{Replicas: new(fsm.Replicas(2))}
		if compose {
			scale.Name = "worker"
		}
		plan, err := c.PlanUpdateServices(ctx, "shop", api.UpdateServices{Services: []fsm.ServiceUpdate{scale}})
		check("scale", !compose, plan.Changes, err)
		restart, err := c.Restart(ctx, "shop")
		check("restart", true, restart.Warnings, err)
	}
}

func TestThePlanOfAMoveListsHostPaths(t *testing.T) {
	g := current(t, 1, func(d *httpapi.Deps) { d.Monitor = twoNodesReport() })
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/media"})
	web := fsmtest.Service("web", "1")
	web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	web.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/media", Target: "/media", ReadOnly: true}}
	g.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web)
	if move, err := g.client(t, adminSecret, 0).MovePlan(t.Context(), "shop", api.MoveVolumes{To: "n2"}); err != nil || !strings.HasSuffix(move.Warning, "n2: /srv/media") {
		t.Errorf("the warning is %q: %v", move.Warning, err)
	}
}

func TestScalingDownWarnsOfDataOutsideVolumes(t *testing.T) {
	leader := twoNodesReport()
	g := current(t, 1, func(d *httpapi.Deps) { d.Monitor = leader })
	web := fsmtest.Service("web", "1")
	web.Spec.Network.Private, web.Spec.Replicas = true, 3
	g.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web)
	for _, w := range g.State().ActiveWorkloads(g.State().Project("shop")) {
		if w.Replica == 1 {
			leader.status.Nodes[w.Instances[0].Node] = api.NodeSummary{DatabaseFiles: map[string]string{w.ID: "/app/app.db"}}
		}
	}
	for replicas, want := range map[fsm.Replicas]bool{1: true, 2: false} {
		plan, err := g.client(t, adminSecret, 0).PlanUpdateServices(t.Context(), "shop", api.UpdateServices{Services: []fsm.ServiceUpdate{{Name: "web", Replicas: &replicas}}})
		if err != nil || strings.Contains(fmt.Sprint(plan.Changes), "a removed replica loses the data outside the volumes: /app/app.db") != want {
			t.Errorf("%d replicas: got %+v, %v", replicas, plan.Changes, err)
		}
	}
}

func TestPlansOmitTheSettingsThatComposeIgnores(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c, spec, web := g.client(t, adminSecret, 0), fsm.DefaultSpec(), fsmtest.Service("web", "1")
	spec.Container.Volumes = []fsm.Volume{{Name: "uploads", Path: "/uploads"}}
	web.Spec.Container.Volumes = spec.Container.Volumes
	g.DeployImage(t, "shop", "n1", spec)
	request := api.PlanRequest{Services: []string{"web"}, VolumeUses: web.VolumeUses()}
	request.Complete, request.Spec.Release = true, []string{"migrate"}
	if plan, err := c.PlanDeploy(t.Context(), "shop", request); err != nil || plan.Release != nil || strings.Contains(fmt.Sprint(changeMessages(plan)), "release") {
		t.Errorf("the plan %q runs %v: %v", changeMessages(plan), plan.Release, err)
	}
	g.DeployServices(t, "shop", "n1", spec, web)
	if plan, err := c.PlanDeploy(t.Context(), "shop", request); err != nil || strings.Contains(fmt.Sprint(changeMessages(plan)), "unmount") {
		t.Errorf("without the ignored volumes, the plan is %q: %v", changeMessages(plan), err)
	}
	if plan, err := c.RollbackPlan(t.Context(), "shop", ""); err != nil || !slices.Contains(changeMessages(plan.Plan), "mount volume uploads at /uploads") {
		t.Errorf("the rollback's plan is %q: %v", changeMessages(plan.Plan), err)
	}
}
