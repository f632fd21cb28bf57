package fsm

import (
	"strconv"
	"strings"
)

// ContainerAccess describes an exec session for the audit log. It never includes a command line, a path or any data.
// The log commands that use this type only add an audit record.
type ContainerAccess struct {
	Project string `cbor:"project"`
	Service string `cbor:"service,omitempty"`
	Node    string `cbor:"node"`
	Port    int    `cbor:"port,omitempty"`
}

// object returns a description such as "shop db port 5432 on n1".
func (a ContainerAccess) object() string {
	what := strings.TrimSpace(a.Project + " " + a.Service)
	if a.Port != 0 {
		what += " port " + strconv.Itoa(a.Port)
	}
	return what + " on " + a.Node
}

// The commands that record exec sessions.
type (
	// ContainerExec records a command in a running container.
	ContainerExec ContainerAccess
	// ContainerRunCommand records a command in a one-off container.
	ContainerRunCommand ContainerAccess
	// ContainerPortForward records a forwarded connection.
	ContainerPortForward ContainerAccess
	// ContainerUpload records a copy to a container.
	ContainerUpload ContainerAccess
	// ContainerDownload records a copy from a container.
	ContainerDownload ContainerAccess
)

// Kind implements Body.
func (ContainerExec) Kind() Kind { return "container.exec" }

// Kind implements Body.
func (ContainerRunCommand) Kind() Kind { return "container.run" }

// Kind implements Body.
func (ContainerPortForward) Kind() Kind { return "container.port_forward" }

// Kind implements Body.
func (ContainerUpload) Kind() Kind { return "container.upload" }

// Kind implements Body.
func (ContainerDownload) Kind() Kind { return "container.download" }

func init() {
	registerAt(Level8, true, applyNothing[ContainerExec], func(b ContainerExec) string { return ContainerAccess(b).object() })
	registerAt(Level8, true, applyNothing[ContainerRunCommand], func(b ContainerRunCommand) string { return ContainerAccess(b).object() })
	registerAt(Level8, true, applyNothing[ContainerPortForward], func(b ContainerPortForward) string { return ContainerAccess(b).object() })
	registerAt(Level8, true, applyNothing[ContainerUpload], func(b ContainerUpload) string { return ContainerAccess(b).object() })
	registerAt(Level8, true, applyNothing[ContainerDownload], func(b ContainerDownload) string { return ContainerAccess(b).object() })
}

func applyNothing[B Body](*tx, Command, B) (any, error) { return nil, nil }
