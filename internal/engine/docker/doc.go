// Package docker implements engine.Engine for a Docker engine on the same machine, and is the only package that uses
// Docker. A static site runs in one container per project and node, with Kontiki's own binary serving the project's
// directory. An application runs in one container per deployment and node, from an image that is pulled, loaded or
// built here.
//
// Every operation inspects the engine and applies only the difference, so it can be interrupted at any point and run
// again. Kontiki recognizes its objects by their labels (cluster, node, project, role), never by name, and touches
// nothing else. Every engine call has a deadline. Only a "not found" response means that an object is absent; other
// errors and timeouts never do.
//
// Images have no owner, so Kontiki marks its own with tags, and never removes a user's image or tag.
//
// Package buildkit builds the images.
//
// File names start with their subject: server* for site servers, app* for applications, and volume*, image* and pull*.
// ensure.go has the sequence that starts every container.
//
// All exported functions and methods are safe for concurrent use. Operations on the same server or application are
// serialized.
package docker
