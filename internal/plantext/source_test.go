package plantext

import (
	"slices"
	"testing"

	"kontiki/api"
)

func TestRedeployDoesNotShowServicesAsNew(t *testing.T) {
	for create, mark := range map[bool]string{true: New, false: Note} {
		got := Deployment(api.Plan{CreateProject: create}, Content{Services: []string{"service db: image postgres"}})
		if want := (Line{mark, "service db: image postgres"}); !slices.Contains(got, want) {
			t.Errorf("the plan is %q, want the line %q", got, want)
		}
	}
}
