package dashboard

import (
	"kontiki/api"
	"kontiki/errs"
)

// movePlan is the form that confirms a move of volumes.
type movePlan struct {
	api.VolumeMove
	Volume  string   // the volume that the user selected
	Targets []string // the nodes that the form offers
	Refused *errs.Error
}

// planMove loads the plan for moving a volume from a node.
func (v *request) planMove(volume, from string) *movePlan {
	plan, err := v.api.MovePlan(v.Context(), v.project(), api.MoveVolumes{Volume: volume, From: from})
	p := &movePlan{VolumeMove: plan, Volume: volume}
	if err != nil {
		p.Refused = errs.From(err)
	}
	for _, n := range v.layout.health.Nodes {
		if n.ID == p.To || n.ID != p.From && n.TakesWork() && n.HasDocker() {
			p.Targets = append(p.Targets, n.ID)
		}
	}
	return p
}

func startMove(v *request) (string, error) {
	in := api.MoveVolumes{Volume: v.PostForm.Get("volume"), From: v.PostForm.Get("from"), To: v.PostForm.Get("to")}
	return volumesURL(v), errOf(v.api.MoveVolumes(v.Context(), v.project(), in))
}

func cancelMove(v *request) (string, error) {
	return volumesURL(v), v.api.CancelMove(v.Context(), v.project())
}
