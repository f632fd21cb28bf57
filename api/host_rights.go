package api

// HostRight names a host right to grant or revoke. A project's rights are in fsm.Project.HostRights.
type HostRight struct {
	Right string `json:"right"` // such as docker-socket or path:/srv/media:ro
}
