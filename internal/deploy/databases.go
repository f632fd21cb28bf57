package deploy

import (
	"fmt"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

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
