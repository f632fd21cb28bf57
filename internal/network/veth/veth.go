// Package veth finds the host's end of a container's network link. It needs no privileges.
//
// An IP address does not identify a container: the engine reassigns it as soon as the container stops, and a rootless
// or remote engine uses addresses that lead elsewhere from this host. A link does identify a container: the engine
// deletes the link before it releases the address, and the kernel does not reuse the link's index.
package veth

import "errors"

// Link is the interface index of the host's end of a veth pair.
type Link int

var errNotAttached = errors.New("the container is not attached to a bridge on this host")
