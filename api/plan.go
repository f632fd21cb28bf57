package api

import "kontiki/fsm"

// InheritLive is the value of Deploy.Inherit that keeps the project's current settings.
const InheritLive = "live"

// PlanRequest is the body of POST /api/projects/{project}/plan: a deployment request and what the caller knows about its files.
// Only the names of variables matter; their values may be left empty.
type PlanRequest struct {
	Deploy
	Kind fsm.ArtifactKind `json:"kind,omitempty"` // "" if unknown
	// File is the project file of an upload that is not Complete, if the caller has read it.
	File *Spec `json:"file,omitempty"`
	// Services names the services in the source's compose file, if the caller has read it.
	Services []string `json:"services,omitempty"`
}

// PlanChange is one difference between the live deployment and the planned one. It never contains a secret.
type PlanChange struct {
	Action  PlanAction `json:"action"`
	Kind    ChangeKind `json:"kind"`
	Name    string     `json:"name,omitempty"` // empty for the removal of all access rules
	Message string     `json:"message"`
	Warning bool       `json:"warning,omitempty"`
}

// PlanAction is what a PlanChange does.
type PlanAction string

// The values of PlanAction.
const (
	PlanAdd    PlanAction = "add"
	PlanUpdate PlanAction = "update"
	PlanRemove PlanAction = "remove"
)

// ChangeKind is what a PlanChange applies to.
type ChangeKind string

// The kinds of change.
const (
	ChangeVolume   ChangeKind = "volume"
	ChangeDomain   ChangeKind = "domain"
	ChangeVariable ChangeKind = "variable"
	ChangeAccess   ChangeKind = "access"
	ChangeSetting  ChangeKind = "setting"
	ChangeService  ChangeKind = "service"
)

// QueuedDeployment is the response to a request that queues a deployment.
type QueuedDeployment struct {
	fsm.Deployment
	Warnings []string `json:"warnings,omitempty"` // warning messages from the deployment's plan
}
