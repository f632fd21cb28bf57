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
	"ports":          "set port to the port that the container listens on; the ingress serves it at the project's URL, not on a host port",
	"expose":         "set port to the port that the container listens on",
	"restart":        "remove it: a container that stops is always restarted",
	"services":       "define services in compose.yaml, and name that file under compose",
	"depends_on":     "define the services and their dependencies in compose.yaml",
	"links":          "define the services in compose.yaml, or link other projects under network.links",
	"version":        "remove it: kontiki.yaml has no version key",
	"deploy":         "write replicas and resources at the top level of the file",
	"secrets":        "store them encrypted with kontiki env set",
	"configs":        "put the files into the image or a volume, or their values under env",
	"networks":       "remove it: a project is reached at its host name",
	"network_mode":   "remove it: a project is reached at its host name",
	"labels":         "remove it, or begin the key with x-",
	"logging":        "remove it: kontiki logs shows the container's output",
	"working_dir":    "use WORKDIR in the Dockerfile",
	"build.command":  "build the site before you deploy it, or build it in a Dockerfile",
	"health.disable": "remove it: a deployment goes live only after a check has passed; health.type: tcp requires only an open port",
	"buildpacks":     "write a Dockerfile",
	"buildpack":      "write a Dockerfile",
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
