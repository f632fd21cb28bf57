package api

import (
	"kontiki/fsm"
	"kontiki/inventory"
)

// Stats is the response to GET /api/monitoring/stats. A value that could not be obtained is null, never 0.
type Stats struct {
	Leader      string                   `json:"leader"`
	Term        uint64                   `json:"term"`
	Lag         map[string]uint64        `json:"lag"`        // replication lag in log entries, by node ID; unreachable nodes are omitted
	Containers  *ContainerStats          `json:"containers"` // null if the leader is unreachable
	Zombies     map[string]int           `json:"zombies"`    // orphaned resources by kind; null if the leader is unreachable
	Projects    map[fsm.HealthStatus]int `json:"projects"`   // live projects, by health
	Deployments DeploymentStats          `json:"deployments"`
	Repairs     map[fsm.RepairKind]int   `json:"repairs"` // number of completed repairs that the cluster state still records
	Pass        *PassInfo                `json:"pass"`    // null if the leader is unreachable
	Mirror      *MirrorStatus            `json:"mirror"`  // null if there is no mirror or the leader is unreachable
	// Silent holds, by node ID, the reason why a node's containers and orphaned resources are not counted.
	Silent map[string]string `json:"silent,omitempty"`
	// Unknown is the reason why the leader is unreachable.
	Unknown string `json:"unknown,omitempty"`
}

// ContainerStats counts containers, including the projects' static file servers. A container that is starting, or has no
// health status yet, is counted only in the total.
type ContainerStats struct {
	Total     int `json:"total"`
	Healthy   int `json:"healthy"`
	Unhealthy int `json:"unhealthy"`
	Stopped   int `json:"stopped"`
	Restarts  int `json:"restarts"`
}

func (c *ContainerStats) count(one *inventory.Container) {
	c.Total++
	c.Restarts += one.Restarts
	switch {
	case one.State != "running" && one.State != "restarting":
		c.Stopped++
	case one.Health == fsm.HealthHealthy:
		c.Healthy++
	case one.Health == fsm.HealthUnhealthy:
		c.Unhealthy++
	}
}

// Add adds the counts of o to c.
func (c *ContainerStats) Add(o ContainerStats) {
	c.Total += o.Total
	c.Healthy += o.Healthy
	c.Unhealthy += o.Unhealthy
	c.Stopped += o.Stopped
	c.Restarts += o.Restarts
}

// DeploymentStats counts deployments.
type DeploymentStats struct {
	Stuck    *int               `json:"stuck"` // null if the leader is unreachable
	ByPhase  map[fsm.Phase]int  `json:"by_phase"`
	ByStatus map[fsm.Status]int `json:"by_status"`
	LastHour OutcomeStats       `json:"last_hour"`
	LastDay  OutcomeStats       `json:"last_day"`
}

// OutcomeStats counts the deployments that finished in a period, by log time. It excludes cancelled deployments and
// those no longer in the state.
type OutcomeStats struct {
	Succeeded    int        `json:"succeeded"`
	Failed       int        `json:"failed"`
	SuccessRate  float64    `json:"success_rate"`  // from 0 to 1; 1 if no deployment finished
	MeanDuration fsm.Millis `json:"mean_duration"` // average time from start to live, for successful deployments
}
