package config

import (
	"fmt"
	"strings"
)

// called gives for keys of other tools' files, most of them Compose's, what they are called here. Keys of both are paths.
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
	"dockerfile": "build.dockerfile", "args": "build.args", "build.file": "build.dockerfile", "build.build_args": "build.args",
	"redirect": "redirects", "rewrites": "redirects", "header": "headers", "response_headers": "headers", "error_page": "not_found", "404": "not_found", "single_page": "spa",
	"ssl": "https", "tls": "https", "force_https": "https", "force_ssl": "https", "strict_transport_security": "hsts",
	"auth": "access.users", "basic_auth": "access.users", "basicauth": "access.users", "users": "access.users", "access.user": "access.users",
	"allow": "access.networks", "allowlist": "access.networks", "whitelist": "access.networks", "access.allow": "access.networks", "access.ips": "access.networks",
	"max_body_size": "limits.body", "client_max_body_size": "limits.body", "limits.body_size": "limits.body", "limits.timeout": "limits.time",
	"output": "build.output", "publish": "build.output", "build.publish": "build.output", "build.dist": "build.output", "build.directory": "build.output",
}

// instead says what to do where a key of another tool's file has no counterpart.
var instead = map[string]string{
	"ports":          "write port: with the port that the container listens on; users reach it at the project's host name, not at a port of the node",
	"expose":         "write port: with the port that the container listens on",
	"restart":        "leave it out: a container that stops is always restarted",
	"services":       "a project has only one service: write its keys at the top level of the file, and deploy the other services as projects of their own",
	"depends_on":     "leave it out: a project has only one service; deploy the others as projects of their own",
	"links":          "leave it out: a project has only one service; deploy the others as projects of their own",
	"version":        "leave it out: the file has no version",
	"deploy":         "write replicas and resources at the top level of the file",
	"secrets":        "store them encrypted with kontiki env set",
	"configs":        "put the files into the image or a volume, or their values under env",
	"networks":       "leave it out: a project is reached at its host name",
	"network_mode":   "leave it out: a project is reached at its host name",
	"labels":         "leave it out, or begin the key with x-",
	"logging":        "leave it out: kontiki logs shows what the container writes",
	"working_dir":    "use WORKDIR in the Dockerfile",
	"build.context":  "leave it out: the folder or repository that is deployed is the context; build.dockerfile is the Dockerfile's path in it",
	"build.command":  "build the site before you deploy it, or let the steps of a Dockerfile do it",
	"health.disable": "leave it out: a version serves only once a check has passed; health.type: tcp asks for no more than an open port",
	"buildpacks":     "write a Dockerfile",
	"buildpack":      "write a Dockerfile",
}

// misformed says what to do where a key that there is has another tool's kind of value.
var misformed = map[string]string{
	"build": "leave it out: the folder or repository that is deployed is the context; build.dockerfile is the Dockerfile's path in it",
}

// plain gives a key's path without the environment that it is in.
func plain(path string) string {
	if below, in := strings.CutPrefix(path, keyEnvironments+"."); in {
		_, path, _ = strings.Cut(below, ".")
	}
	return strings.ToLower(path)
}

// hintFor says what is meant by a key that there is not: first by its meaning to other tools, then by its looks.
func hintFor(path, name string, keys []key) string {
	if here := called[plain(path)]; here != "" {
		return fmt.Sprintf("it is called %s here", here)
	}
	if say := instead[plain(path)]; say != "" {
		return say
	}
	return unknownHint(name, names(keys))
}
