package compose

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// support is how Kontiki treats a key of the Compose specification.
type support int

const (
	supported support = iota
	adapted           // converted to an equivalent, which row.text describes
	noEffect          // accepted, including nested keys, but ignored and reported in a note
	refused           // an error, unless its value is false or empty
)

// row describes keys that are treated alike.
type row struct {
	// parent is the path above the keys, in compose-go's notation: * is any name and [] any list item.
	parent  string
	keys    string // separated by spaces
	support support
	text    string // describes the key's effect, or why it is not supported
	instead string // alternative to suggest if the key is refused
}

// Parents of many keys.
const (
	inService = "services.*"
	inBuild   = inService + ".build"
	inDeploy  = inService + ".deploy"
	inHook    = inService + ".pre_start.[]"
	inMount   = inService + ".volumes.[]"
)

const (
	removeIt   = "remove the key"
	needsGrant = "Requires permission to access the host: see `kontiki host-rights grant`."
)

// table has every key of the specification. It decides what Load accepts, and docs/reference/compose.md is generated from it.
var table = []row{
	{"", "services networks volumes configs secrets", supported, "", ""},
	{"", "include", supported, "Only files inside the deployed folder or repository can be used.", ""},
	{"include.[]", "path env_file project_directory", supported, "", ""},
	{"", "name", noEffect, "the project name comes from --project or kontiki.yaml", ""},
	{"", "version", noEffect, "this key is obsolete", ""},
	{"", "jobs", adapted, "A [job](../operations/jobs.md) accepts the same container keys as a service, except `ports`, and cannot depend on another job. The default time zone is UTC.", ""},
	{"", "models", refused, "Docker Model Runner is not available", "define the model server as a regular service"},

	{inService, "image command entrypoint environment env_file user group_add working_dir init read_only tty stdin_open", supported, "", ""},
	{inService, "stop_signal stop_grace_period ulimits shm_size tmpfs extra_hosts cap_drop profiles extends", supported, "", ""},
	{inService + ".env_file.[]", "path required format", supported, "", ""},
	{inService + ".extends", "file service", supported, "", ""},
	{inService + ".ulimits.*", "soft hard", supported, "", ""},
	{inService, "mem_limit cpus pids_limit", supported, "There is no limit by default.", ""},
	{inService, "mem_reservation", adapted, "This memory is reserved on the node that runs the service.", ""},
	{inService, "sysctls", supported, "Only namespaced kernel parameters can be set.", ""},
	{inService, "labels label_file", adapted, "Labels are set on the containers. Traefik and Caddy labels do not create routes.", ""},
	{inService, "pull_policy", adapted, "`daily`, `weekly` and `every_*` are treated as `always`: the image is checked at each deployment. `--pull` overrides the key.", ""},
	{inService, "restart", adapted, "A service is restarted unless it has [finished](../COMPOSE.md#finished-services). A [one-shot service](../COMPOSE.md#one-shot-services) is retried with `on-failure`.", ""},
	{inService, "scale", supported, "A service with 0 replicas is deployed but stopped until you run `kontiki scale`; a one-shot service is omitted, and so is a new one with invalid settings. If a service has volumes, all its replicas run on the same node.", ""},
	{inService, "depends_on", supported, "", ""},
	{inService + ".depends_on.*", "condition required restart", supported, "", ""},
	{inService, "healthcheck", adapted, "A deployment goes live once this check passes. The default is the image's health check. If the image has none, a TCP check on the service's HTTP port is used. For other services, see [Readiness](../COMPOSE.md#readiness).", ""},
	{inService + ".healthcheck", "test disable interval timeout retries start_period", supported, "", ""},
	{inService + ".healthcheck", "start_interval", noEffect, "a starting container is always checked at short intervals", ""},
	{inService, "pre_start", adapted, "The command runs in the service's image each time the service is deployed, before its containers start.", ""},
	{inHook, "command user working_dir environment", supported, "", ""},
	{inHook, "image", adapted, "A hook with another image, and the hooks before it, run as one-shot services named `SERVICE-pre-start-N`, with the service's variables, volumes and networks. They run in every deployment, while the previous container may still be running.", ""},
	{inHook, "per_replica privileged entrypoint env_file volumes volumes_from configs secrets networks network_mode annotations blkio_config cap_add cap_drop " +
		"cgroup cgroup_parent cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset credential_spec device_cgroup_rules " +
		"devices dns dns_opt dns_search domainname extra_hosts gpus group_add hostname init ipc isolation label_file labels logging mac_address mem_limit " +
		"mem_reservation mem_swappiness memswap_limit models oom_kill_disable oom_score_adj pid pids_limit platform pull_policy pull_refresh_after read_only " +
		"runtime security_opt shm_size stop_grace_period stop_signal storage_opt sysctls tmpfs ulimits umask use_api_socket userns_mode uts",
		refused, "a pre_start hook runs once, and always uses the settings of its service", "use a one-shot service and depends_on"},
	{inService, "post_start pre_stop", refused, "Kontiki does not run lifecycle hooks inside a running container", "run the command in a pre_start hook, or in the entrypoint"},

	{inService, "ports", adapted, "The built-in reverse proxy serves the service's HTTP port and its TLS passthrough port. Other ports are published on every node or stay private: see [Ports](../COMPOSE.md#routes-and-ports).", ""},
	{inService + ".ports.[]", "target published protocol host_ip", supported, "", ""},
	{inService + ".ports.[]", "mode", adapted, "The port is published on every node, in both `host` and `ingress` mode.", ""},
	{inService + ".ports.[]", "name app_protocol", noEffect, "this key is informational only", ""},
	{inService, "expose", adapted, "Exposed ports are candidates for the HTTP port that serves the project's URL, and decide a back end's [readiness](../COMPOSE.md#readiness). Services can reach each other on any port, listed or not.", ""},
	{inService, "networks dns", supported, "", ""},
	{inService + ".networks.*", "aliases", supported, "", ""},
	{inService + ".networks.*", "priority gw_priority", noEffect, "a container has one network interface for all of its networks", ""},
	{inService + ".networks.*", "ipv4_address ipv6_address link_local_ips mac_address interface_name driver_opts", refused, "the cluster assigns IP addresses and network interfaces automatically", "remove the key, and connect to services by name"},
	{inService + ".networks.*", "use_service_name_alias", noEffect, "services can already reach each other by name", ""},
	{inService, "hostname", supported, "It is also a DNS name in the project's network. The default host name is generated, and stays the same across deployments.", ""},
	{inService, "container_name links", adapted, "These names become DNS names in the project's network. A new alias that would also reach another service is refused. Kontiki generates the actual container name.", ""},
	{inService, "network_mode", adapted, "`host` requires permission to access the host (`kontiki host-rights grant`). `bridge` uses the project's network, and `none` uses a network without other services. `service:` and `container:` are refused.", ""},
	{inService, "external_links", refused, "containers outside the project are not reachable", "remove the key: services of this file reach each other by name, and x-kontiki.links connects to another project"},
	{inService, "dns_search dns_opt domainname mac_address", refused, "the cluster configures DNS and the network interface", "remove the key, and use fully qualified host names or network aliases"},

	{inService, "volumes", adapted, "See [Files and volumes](../COMPOSE.md#files-and-volumes). The types `image`, `npipe` and `cluster` are refused.", ""},
	{inMount, "type source target read_only bind volume tmpfs", supported, "", ""},
	{inMount + ".tmpfs", "size mode", supported, "", ""},
	{inMount + ".bind", "create_host_path", supported, "", ""},
	{inMount + ".bind", "selinux", noEffect, "SELinux labels are not applied to mounts", ""},
	{inMount + ".bind", "propagation recursive", refused, "bind mount options cannot be changed from Docker's defaults", "remove the option"},
	{inMount, "consistency", noEffect, "this key only applies to Docker Desktop", ""},
	{inMount + ".volume", "labels", noEffect, "volume labels are managed by Kontiki", ""},
	{inMount + ".volume", "nocopy subpath", refused, "Kontiki always mounts the entire volume and initializes it from the image", "remove the option; instead of a subpath, use a separate volume"},
	{inMount, "image", refused, "images cannot be mounted", "copy the files in a Dockerfile with COPY --from"},
	{inService, "volumes_from", refused, "a service cannot inherit another container's mounts", "mount the same named volumes in both services"},
	{inService, "configs secrets", adapted, "Configs and secrets are stored encrypted, and mounted as read-only files of up to 60 KiB.", ""},
	{inService + ".configs.[]", "source target uid gid mode", supported, "", ""},
	{inService + ".secrets.[]", "source target uid gid mode", supported, "", ""},

	{inService, "privileged devices", adapted, needsGrant, ""},
	{inService + ".devices.[]", "source target permissions", supported, "", ""},
	{inService, "cap_add", adapted, "Capabilities beyond Docker's defaults must be allowed with `kontiki host-rights grant`. Unlike in Docker, `NET_RAW` is not enabled by default. Adding it allows ping but not address spoofing. With `NET_ADMIN` or host networking, spoofing is possible, so `NET_RAW` then requires a grant.", ""},
	{inService, "security_opt", adapted, "Options other than `no-new-privileges` must be allowed with `kontiki host-rights grant`. Seccomp profiles are refused.", ""},
	{inService, "pid ipc", adapted, "`host` must be allowed with `kontiki host-rights grant`. Sharing a namespace with another container is refused.", ""},
	{inService, "use_api_socket", refused, "the node's registry credentials are not shared with containers", "mount /var/run/docker.sock"},
	{inService, "gpus runtime device_cgroup_rules", refused, "device drivers and other runtimes cannot be selected", "list the device files under the service's devices key"},
	{inService, "cgroup cgroup_parent uts userns_mode isolation credential_spec storage_opt umask annotations", refused, "this setting cannot be changed from Docker's default", removeIt},
	{inService, "cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpuset blkio_config oom_kill_disable", refused,
		"only memory, CPU and process limits can be set", "use cpus, mem_limit or pids_limit"},
	{inService, "cpu_shares mem_swappiness memswap_limit oom_score_adj", noEffect, "only memory, CPU and process limits and reservations are supported", ""},
	{inService, "platform", noEffect, "each node uses the image variant that matches its own platform", ""},
	{inService, "logging", noEffect, "Kontiki collects and rotates the logs; read them with kontiki logs", ""},
	{inService, "develop attach", noEffect, "this key only applies to local development", ""},
	{inService, "pull_refresh_after", noEffect, "images are pulled only during a deployment", ""},
	{inService, "models provider", refused, "Compose plugins are not available", "replace the plugin with a service that has an image"},

	{inService, "build", supported, "", ""},
	{inBuild, "context dockerfile target args no_cache", supported, "The build context must be a directory in the source.", ""},
	{inBuild, "secrets", supported, "", ""},
	{inBuild + ".secrets.[]", "source target", supported, "", ""},
	{inBuild + ".secrets.[]", "uid gid mode", noEffect, "set the owner and mode with RUN --mount in the Dockerfile", ""},
	{inBuild, "ssh", adapted, "The build uses the stored SSH key specified with `--build-ssh`.", ""},
	{inBuild, "cache_from cache_to tags labels provenance sbom platforms pull", noEffect, "images are built for the node's platform with its local cache, and are not pushed to a registry", ""},
	{inBuild, "dockerfile_inline additional_contexts", refused, "a build uses one Dockerfile and one build context", "write a Dockerfile, and use COPY --from for other images"},
	{inBuild, "network extra_hosts privileged entitlements isolation shm_size ulimits no_cache_filter", refused, "this build option cannot be changed from its default", removeIt},

	{inService, "deploy", supported, "", ""},
	{inDeploy, "replicas resources update_config restart_policy placement", supported, "", ""},
	{inDeploy, "mode", adapted, "`global` runs one replica on every node. The `replicated-job` and `global-job` modes run the service once, to completion.", ""},
	{inDeploy + ".resources", "limits reservations", supported, "", ""},
	{inDeploy + ".resources.limits", "cpus memory pids", supported, "", ""},
	{inDeploy + ".resources.reservations", "cpus memory", supported, "These resources are reserved on the node that runs the service.", ""},
	{inDeploy + ".resources.reservations", "devices generic_resources", refused, "devices cannot be reserved", "list the device files under the service's devices key"},
	{inDeploy + ".restart_policy", "condition", adapted, "Treated the same as the service's `restart` key.", ""},
	{inDeploy + ".restart_policy", "delay max_attempts window", noEffect, "Kontiki restarts containers with a built-in backoff delay", ""},
	{inDeploy + ".update_config", "order", adapted, "`start-first` lets the old and the new container use the service's volumes at the same time. For a service without volumes, the new container always starts before the old one stops.", ""},
	{inDeploy + ".update_config", "parallelism delay failure_action monitor max_failure_ratio", noEffect, "rolling updates are not supported; traffic switches to all new containers at once when they are healthy", ""},
	{inDeploy, "rollback_config", noEffect, "set rollback_window in kontiki.yaml instead", ""},
	{inDeploy, "labels endpoint_mode", noEffect, "this key only applies to Docker Swarm", ""},
	{inDeploy + ".placement", "constraints", supported, "Placement constraints can refer to `node.labels.*`, `node.id`, `node.hostname`, `node.role` and `node.platform.*`.", ""},
	{inDeploy + ".placement", "preferences max_replicas_per_node", noEffect, "replicas are always spread across the nodes automatically", ""},

	{"networks.*", "internal", supported, "", ""},
	{"networks.*", "name external", adapted, "Each project's networks are private. Even with `external: true`, containers of other projects cannot join the network.", ""},
	{"networks.*.external", "name", supported, "", ""},
	{"networks.*", "driver", adapted, "`bridge` and `overlay` both create a network that spans all nodes. Other drivers are refused.", ""},
	{"networks.*", "driver_opts", adapted, "Only `com.docker.network.bridge.host_binding_ipv4` applies: it is the default host IP of ports.", ""},
	{"networks.*", "ipam attachable labels enable_ipv4 enable_ipv6", noEffect, "the cluster manages the network, and assigns IPv4 addresses", ""},
	{"volumes.*", "name external", adapted, "Volume names are local to the project. An external volume is created empty if it does not exist.", ""},
	{"volumes.*.external", "name", supported, "", ""},
	{"volumes.*", "driver driver_opts", adapted, "Volumes with driver options or a driver other than `local` must be allowed with `kontiki host-rights grant`, and are not backed up.", ""},
	{"volumes.*", "labels", noEffect, "volume labels are managed by Kontiki", ""},
	{"configs.*", "file content environment", supported, "", ""},
	{"secrets.*", "file environment", supported, "", ""},
	{"configs.*", "external name", adapted, "An external config is read from the project variable with the same name.", ""},
	{"secrets.*", "external name", adapted, "An external secret is read from the project variable with the same name.", ""},
	{"configs.*.external", "name", supported, "", ""},
	{"secrets.*.external", "name", supported, "", ""},
	{"configs.*", "labels", noEffect, "this key only applies to Docker Swarm", ""},
	{"secrets.*", "labels", noEffect, "this key only applies to Docker Swarm", ""},
	{"configs.*", "template_driver", refused, "drivers for configs and secrets are not supported", `set the value with the "content" key, which may reference ${VARIABLE}`},
	{"secrets.*", "driver driver_opts template_driver", refused, "drivers for configs and secrets are not supported", `set the secret's "environment" key to a variable name, and store that variable with kontiki env set`},
}

// rows indexes the table by path. parents holds the paths that have rows below them.
var rows, parents = func() (map[string]*row, map[string]bool) {
	byPath, above := map[string]*row{}, map[string]bool{}
	for i, r := range table {
		for key := range strings.FieldsSeq(r.keys) {
			byPath[below(r.parent, key)] = &table[i]
		}
		for p := r.parent; p != ""; p = p[:max(0, strings.LastIndexByte(p, '.'))] {
			above[p] = true
		}
	}
	return byPath, above
}()

func below(parent, key string) string {
	if parent == "" {
		return key
	}
	return parent + "." + key
}

// checkKeys reports the keys below p that are refused or have no effect. pattern is p in the table's notation.
func (l *loader) checkKeys(value any, p keyPath, pattern string, all origins) {
	if list, ok := value.([]any); ok {
		for i, item := range list {
			l.checkKeys(item, p.with(strconv.Itoa(i)), pattern+".[]", all)
		}
	}
	mapping, _ := value.(map[string]any)
	if pattern != "" && !parents[pattern] {
		return // the keys below p are user-defined names, not keys of the specification
	}
	for _, key := range slices.Sorted(maps.Keys(mapping)) {
		at, r := p.with(key), rows[below(pattern, key)]
		switch {
		case parents[pattern+".*"]:
			l.checkKeys(mapping[key], at, pattern+".*", all)
		case strings.HasPrefix(key, "x-") || isZero(mapping[key]):
		case r == nil:
			l.fail(all.find(at), removeIt, "not supported")
		case r.support == refused:
			l.fail(all.find(at), r.instead, "not supported: %s", r.text)
		case r.support == noEffect:
			l.note(all.find(at), "has no effect: %s", r.text)
		default:
			l.checkKeys(mapping[key], at, below(pattern, key), all)
		}
	}
}

// isZero reports whether a value is null, false or empty.
func isZero(value any) bool {
	switch v := value.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return value == nil || value == false || value == ""
}
