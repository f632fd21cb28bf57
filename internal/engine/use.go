package engine

import "time"

// Usage is what an engine tells of itself and of the node's containers that run.
type Usage struct {
	Engine     string // its name and version, such as "docker 28.5.1"
	Containers []Use
}

// Use is what one container has used. One of which the engine does not tell it in time has no Read.
type Use struct {
	Project, Deployment string // a project's server has no deployment
	Container           string // ID
	Started             time.Time
	Read                time.Time
	CPU                 time.Duration // of all cores together, since it was started
	Memory              int64         // bytes, without the page cache
	Cores               float64       // that it may use at most, 0 for all
	MemoryLimit         int64         // bytes, 0 for none
}
