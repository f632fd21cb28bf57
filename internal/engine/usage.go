package engine

import "time"

// Usage describes an engine and the resource usage of the node's running containers.
type Usage struct {
	Engine     string // engine name and version, such as "docker 28.5.1"
	Containers []ContainerUsage
}

// ContainerUsage is one container's resource usage. Read is zero if the engine did not report it in time.
type ContainerUsage struct {
	Project, Deployment string // Deployment is "" for a site server
	Container           string // container ID
	Started             time.Time
	Read                time.Time
	CPU                 time.Duration // CPU time on all cores since the container started
	Memory              int64         // bytes, without the page cache
	Cores               float64       // CPU limit; 0 for none
	MemoryLimit         int64         // in bytes; 0 for no limit
}
