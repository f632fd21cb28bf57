package deploy

import (
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// DataOutsideVolumes returns the databaseWarnings of some of a project's live services.
func DataOutsideVolumes(s *fsm.State, project string, services []string, hosts map[string]placement.Host) []api.PlanChange {
	return databaseWarnings(slices.DeleteFunc(s.ActiveWorkloads(s.Project(project)), func(w *fsm.Deployment) bool { return !slices.Contains(services, w.Service) }), hosts)
}

// databaseWarnings returns a warning for each workload whose container has written a database or uploads outside its volumes.
func databaseWarnings(workloads []*fsm.Deployment, hosts map[string]placement.Host) (out []api.PlanChange) {
	for _, w := range workloads {
		for _, i := range w.Instances {
			if files := hosts[i.Node].Databases[w.ID]; files != "" {
				out = append(out, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeVolume, Name: w.Service, Warning: true,
					Message: fmt.Sprintf("the new container starts without the data outside the volumes: %s. Save it first with kontiki cp, and add a volume", files)})
				break
			}
		}
	}
	return out
}
