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
	return databaseWarnings(slices.DeleteFunc(s.ActiveWorkloads(s.Project(project)), func(w *fsm.Deployment) bool { return !slices.Contains(services, w.Service) }), hosts, newContainer)
}

// RemovedReplicaData returns the databaseWarnings of the replicas that the operation d removes from services that it does not replace.
func RemovedReplicaData(s *fsm.State, d *fsm.Deployment, hosts map[string]placement.Host) []api.PlanChange {
	replaced := s.ReplacedServices(d)
	return databaseWarnings(slices.DeleteFunc(s.ActiveWorkloads(s.Project(d.Project)), func(w *fsm.Deployment) bool {
		u := d.Update(w.Service)
		return u == nil || u.Replicas == nil || *u.Replicas == fsm.ReplicasAll || w.Replica < int(*u.Replicas) || slices.Contains(replaced, w.Service)
	}), hosts, "a removed replica loses")
}

// newContainer is the usual effect for databaseWarnings.
const newContainer = "the new container starts without"

// databaseWarnings returns a warning for each workload whose container has written a database or uploads outside its volumes.
func databaseWarnings(workloads []*fsm.Deployment, hosts map[string]placement.Host, effect string) (out []api.PlanChange) {
	for _, w := range workloads {
		for _, i := range w.Instances {
			if files := hosts[i.Node].Databases[w.ID]; files != "" {
				out = append(out, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeVolume, Name: w.Service, Warning: true,
					Message: fmt.Sprintf("%s the data outside the volumes: %s. Save it first with kontiki cp, and add a volume", effect, files)})
				break
			}
		}
	}
	return out
}
