package config

import (
	"fmt"
	"strings"
)

// called maps key paths from other tools, mostly Compose, to their Kontiki equivalents.
var called = map[string]string{
	"environment": "env", "environment_variables": "env", "envs": "env", "variables": "env", "vars": "env",
	"healthcheck": "health", "health_check": "health", "health.test": "health.command", "health.cmd": "health.command",
	"health.url": "health.path", "health.endpoint": "health.path", "health.start_interval": "health.interval",
	"name": "project", "container_name": "project", "app": "project", "service": "project",
	"scale": "replicas", "instances": "replicas", "cmd": "command", "stop_grace_period": "stop_grace", "kill_timeout": "stop_grace",
	"host": "domains", "hosts": "domains", "route": "domains", "routes": "domains", "hostnames": "domains",
	"memory": "resources.memory", "mem_limit": "resources.memory", "cpu": "resources.cpus", "cpus": "resources.cpus", "pids_limit": "resources.pids",
	"pull_policy": "image.pull", "image.name": "image.reference", "image.pull_policy": "image.pull",
	"repo": "git.url", "repository": "git.url", "branch": "git.ref", "git.repo": "git.url", "git.repository": "git.url", "git.branch": "git.ref",
	"dockerfile": "build.dockerfile", "context": "build.context", "base": "build.context", "build.base": "build.context", "capabilities": "cap_add",
	"dns": "network.dns", "workdir": "working_dir", "binds": "mounts",
	"args": "build.args", "build.file": "build.dockerfile", "build.build_args": "build.args",
	"redirect": "redirects", "rewrites": "redirects", "header": "headers", "response_headers": "headers", "error_page": "not_found", "404": "not_found", "single_page": "spa",
	"ssl": "https", "tls": "https", "force_https": "https", "force_ssl": "https", "strict_transport_security": "hsts",
	"auth": "access.users", "basic_auth": "access.users", "basicauth": "access.users", "users": "access.users", "access.user": "access.users",
	"allow": "access.networks", "allowlist": "access.networks", "whitelist": "access.networks", "access.allow": "access.networks", "access.ips": "access.networks",
	"max_body_size": "limits.body", "client_max_body_size": "limits.body", "limits.body_size": "limits.body", "limits.timeout": "limits.time",
	"output": "build.output", "publish": "build.output", "build.publish": "build.output", "build.dist": "build.output", "build.directory": "build.output",
}

// unsupportedKeyHints has the hints for keys from other tools that have no equivalent.
var unsupportedKeyHints = map[string]string{
	"ports":          `use the "port" key to specify the container's port. It is served at the project's URL, not published on the host`,
	"expose":         `use the "port" key to specify the port that the container listens on`,
	"restart":        "remove the key: a container that stops is always restarted",
	"services":       "define services in compose.yaml, and set the compose key to that file's name",
	"depends_on":     "define the services and their dependencies in compose.yaml",
	"links":          "define the services in compose.yaml, or link other projects under network.links",
	"version":        "remove the key: kontiki.yaml has no version key",
	"deploy":         "set the replicas and resources keys at the top level of the file",
	"secrets":        "store secrets encrypted with kontiki env set",
	"configs":        "put the files in the image or a volume, or set their values with the env key",
	"networks":       "remove this key; projects are accessed by host name",
	"logging":        "remove the key: kontiki logs shows the container's output",
	"health.disable": "health checks cannot be disabled, so remove this key. To check only that the port is open, set health.type to tcp",
	"buildpacks":     "remove the key: the language and framework are detected automatically if there is no Dockerfile",
	"buildpack":      "remove the key: the language and framework are detected automatically if there is no Dockerfile",
}

// plain returns a key's path in lower case, without its environment prefix.
func plain(path string) string {
	if below, in := strings.CutPrefix(path, keyEnvironments+"."); in {
		_, path, _ = strings.Cut(below, ".")
	}
	return strings.ToLower(path)
}

// hintFor returns the hint for an unknown key: its equivalent if another tool uses it, or else the closest spelling.
func hintFor(path, name string, keys []key) string {
	if here := called[plain(path)]; here != "" {
		return fmt.Sprintf("use %s instead", here)
	}
	if say := unsupportedKeyHints[plain(path)]; say != "" {
		return say
	}
	return unknownHint(name, names(keys))
}
