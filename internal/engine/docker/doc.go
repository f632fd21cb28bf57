// Package docker runs what serves releases on a Docker engine on the same machine, and is the only package that knows
// Docker. It implements containers.Engine. For static sites that is one container per project and node, which runs Kontiki's
// own binary over the project's folder. For an application it is one container per deployment and node, of an image that is
// pulled, loaded or built here.
//
// Every operation looks at what the engine has and acts on the difference only, so it can be cut off at any instant and
// run again. What is Kontiki's is known by its labels (cluster, node, project, role), never by a name; nothing else is
// touched. Every call to the engine has a deadline, and an engine that fails or hangs is never taken for one that has
// nothing: only its "not found" is.
//
// Images have no owner, so Kontiki's are known by names of its own, and a user's image or name is never removed.
//
// Images are built by the BuildKit inside the engine. What a Dockerfile means is worked out here (buildfrontend.go), so it
// means the same on every engine. What builds leave in the engine's cache is listed, and bounded to what is ours
// (buildcache.go).
//
// Files are named for what they are about:
//
//	engine, part, containers, ensure   the engine, what is ours on it, containers, and the one sequence that brings them up
//	server*, app*, volume*             servers of static sites, applications, their volumes
//	image*, pull*, build*              images: known, moved and removed; from registries; built here
//	states, usage, watch, logs, output what is told of containers
//	zombies, sweep, leave              what is removed that nobody needs
//
// All exported functions and methods are safe for concurrent use; operations on one server, or one application, wait for each
// other.
package docker
