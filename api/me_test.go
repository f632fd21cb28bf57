package api_test

import (
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestAProjectRoleAppliesToItsPreviews(t *testing.T) {
	me := api.Me{Projects: map[string]fsm.UserRole{"shop": fsm.Operator}}
	for project, want := range map[string]fsm.UserRole{"shop": fsm.Operator, "pr12--shop": fsm.Operator, "pr12--blog": "", "": ""} {
		if got := me.In(project); got != want {
			t.Errorf("the role on %q is %q, want %q", project, got, want)
		}
	}
}
