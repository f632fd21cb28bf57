package httpapi_test

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestComposePlansWarnOfUnmountedVolumes(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	c, ctx := g.client(t, adminSecret, 0), t.Context()
	g.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("db", "0"))
	g.deployShop(t, "1", "db1")
	const unmount = "! service db: unmount volume data from /data: its data stays on the node"
	data := fsm.VolumeUse{Volume: fsm.Volume{Name: "data", Path: "/data"}, Service: "db", Kind: fsm.UsedByService}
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
	plan, err := g.client(t, adminSecret, 0).PlanVolumeDelete(t.Context(), "shop", "", "")
	if want := []api.DeletedVolume{{Name: "data", Node: "n1", Path: "/data"}}; err != nil || plan.Permanent || !slices.Equal(plan.Items, want) {
		t.Errorf("the plan is %+v: %v", plan, err)
	}
}
