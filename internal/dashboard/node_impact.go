package dashboard

import (
	"slices"

	"kontiki/api"
	"kontiki/internal/plantext"
)

// impactSection shows what would happen if a node failed now.
type impactSection struct {
	api.NodeImpact
	QuorumText string
	Groups     []impactGroup
}

// impactGroup holds the services that have the same outcome for the same reason.
type impactGroup struct {
	Outcome  api.Outcome
	Details  string
	Services []api.ServiceImpact
}

// State returns the CSS class of the outcome.
func (g impactGroup) State() string {
	switch g.Outcome {
	case api.OutcomeDown:
		return "critical"
	case api.OutcomeRescheduled:
		return "ok"
	}
	return "warning"
}

// readImpact loads the impact of a node's failure. at is the node's API path.
func (v *request) readImpact(node string) (*impactSection, error) {
	impact, err := v.api.NodeImpact(v.Context(), node)
	if err != nil {
		return nil, err
	}
	out := &impactSection{NodeImpact: impact}
	out.QuorumText = plantext.Quorum(out.Quorum)
	for _, s := range out.Services {
		details := plantext.ServiceImpact(s)
		i := slices.IndexFunc(out.Groups, func(g impactGroup) bool { return g.Outcome == s.Outcome && g.Details == details })
		if i < 0 {
			i, out.Groups = len(out.Groups), append(out.Groups, impactGroup{Outcome: s.Outcome, Details: details})
		}
		out.Groups[i].Services = append(out.Groups[i].Services, s)
	}
	return out, nil
}
