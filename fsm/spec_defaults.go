package fsm

// DefaultSpec returns the spec of a project that configures nothing.
func DefaultSpec() Spec {
	return Spec{Replicas: ReplicasAuto, Container: Container{StopGrace: 10_000},
		Health: Health{Interval: 30_000, Timeout: 10_000, Retries: 3, StartPeriod: 40_000}}
}
