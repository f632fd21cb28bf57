package fsm

// ReplacedServices returns the long-running services for which d creates new workloads. d is a manual rollback or an operation that
// has not started. It is for plans, and follows startRollback, attachToContainer and startChildren without changing the state.
func (s *State) ReplacedServices(d *Deployment) (names []string) {
	d = d.clone()
	children, databases := map[string]*Deployment{}, s.databaseChildren(d, nil)
	if d.hasNamedServices() {
		for _, old := range s.Workloads(d) {
			if old.OneShot || old.Replica > 0 || old.Attached != "" {
				continue
			}
			c := s.keepConnections(old, databases)
			c.setScale(1 + len(d.Member(c.Service).Replicas))
			children[c.Service] = c
		}
	} else if d.Operation == "" || d.issuesURL() || d.Update("") != nil {
		names = append(names, "")
	}
	s.addDatabases(d, children, databases)
	for _, m := range StartOrder(d.Members) {
		if c := children[m.Name]; c != nil {
			if s.keepOperations(d, c); !s.keepsRunning(d, c) {
				names, d.Member(m.Name).Deployment = append(names, m.Name), ChildID(d.ID, m.Name)
			}
		}
	}
	return names
}
