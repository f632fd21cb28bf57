package api

import (
	"reflect"
	"slices"

	"kontiki/fsm"
)

// Route declares one route of the API.
type Route struct {
	Name    string // name of the server's handler; it may change between versions
	Method  string
	Path    string // with :name parameters
	Summary string

	// Public routes require no API token. For the others, Role, Of, Action and Commands are the fields of their Rule.
	Public   bool
	Role     fsm.UserRole
	Of       Scope
	Action   string
	Commands []string

	Write       bool // may change the cluster, and accepts an Idempotency-Key
	WhileFenced bool // a write that a fenced node accepts, because it is required to inspect the node or lift the fence
	Stream      bool // responds with a stream
	WebSocket   bool // upgrades to an exec session; requires Stream

	Query []string // accepted query parameters
	Media []string // accepted media types, unless the body is only Request
	// Request and Response are the types of the JSON bodies. They are nil if there is no body or it has no fixed form.
	Request, Response reflect.Type
}

// Routes lists every route. The server's registration and authorization, Rules, the OpenAPI document and the manual's
// reference are derived from it. It must not be modified.
var Routes = slices.Concat(projectRoutes, deploymentRoutes, volumeRoutes, databaseRoutes, clusterRoutes, monitoringRoutes, accessRoutes)

func of[T any]() reflect.Type { return reflect.TypeFor[T]() }

// ArchiveTypes are the media types accepted for archives. The actual format is detected from the content.
var ArchiveTypes = []string{"application/gzip", "application/x-gzip", "application/x-tar", "application/tar", "application/x-gtar",
	"application/zstd", "application/x-zstd", "application/x-xz", "application/x-bzip2", "application/x-bzip", "application/zip",
	"application/x-zip-compressed", "application/octet-stream", ContentTypeDelta}
