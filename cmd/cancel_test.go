package cmd

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestCancelByProjectName(t *testing.T) {
	first, second := fsm.Deployment{ID: fsm.NewID(), Number: 1}, fsm.Deployment{ID: fsm.NewID(), Number: 2}
	for _, tt := range []struct {
		inProgress []fsm.Deployment
		says       string
		cancels    bool
	}{
		{nil, `no deployment of project "shop" is in progress`, false},
		{[]fsm.Deployment{first}, "", true},
		{[]fsm.Deployment{second, first}, first.ID + " (#1", false},
	} {
		k := &fakeCluster{t: t}
		k.list.Items = tt.inProgress
		_, _, messages := cmdline{args: []string{"cancel", "shop", "--yes"}, env: k.env()}.run(t)
		if cancelled := slices.Contains(k.asked, "POST /api/deployments/"+first.ID+"/cancel"); cancelled != tt.cancels || !strings.Contains(messages, tt.says) {
			t.Errorf("with %d in progress: requests %v, output %q", len(tt.inProgress), k.asked, messages)
		}
	}
}

func TestCancelSelectsTheDeploymentBeforeThePrompt(t *testing.T) {
	first, k := fsm.Deployment{ID: fsm.NewID(), Number: 1}, &fakeCluster{t: t}
	k.list.Items = []fsm.Deployment{first}
	_, messages := runAtPrompt(t.Context(), t, k.env(), "cancel shop", func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.list.Items = []fsm.Deployment{{ID: fsm.NewID(), Number: 2}}
	})
	if !slices.Contains(k.asked, "POST /api/deployments/"+first.ID+"/cancel") || !strings.Contains(messages, "Cancel deployment #1 of project shop?") {
		t.Errorf("requests %v, output %q", k.asked, messages)
	}
}
