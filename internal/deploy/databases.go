package deploy

import (
	"fmt"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// databaseWarnings returns a warning for each workload whose container has written a database outside its volumes.
func databaseWarnings(workloads []*fsm.Deployment, hosts map[string]placement.Host) (out []api.PlanChange) {
	for _, w := range workloads {
		for _, i := range w.Instances {
			if files := hosts[i.Node].Databases[w.ID]; files != "" {
				out = append(out, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeVolume, Name: w.Service, Warning: true,
					Message: fmt.Sprintf("a database outside a volume is lost if its container is replaced: %s. Save it first with kontiki cp", files)})
				break
			}
		}
	}
	return out
}
