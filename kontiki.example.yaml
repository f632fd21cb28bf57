# Node configuration for kontiki init, join and server. Pass it with --config kontiki.yaml or KONTIKI_CONFIG.
#
# Every key is also a flag (--cluster-addr) and an environment variable (KONTIKI_CLUSTER_ADDR). Flags override the
# environment, which overrides this file. Unknown keys are rejected. Keys that begin with x- are ignored.

# The node's data directory. It must be empty or absent for kontiki init and join. Do not store anything else in it.
data: /var/lib/kontiki

# The node's name. It must be unique in the cluster, and cannot be reused after the node is removed.
node: n1

# Host name or IP address at which other nodes reach this one. Default: 127.0.0.1, which only works on a single machine.
# With the Debian package, the default is the address of the default route's interface.
advertise: 10.0.0.1

# Cluster addresses of other nodes. Needed only if all nodes changed their addresses at once and cannot find each other.
# One correct address is enough. Default: none.
peers: ""
#peers: n2=10.0.0.2:7401, n3=10.0.0.3:7401

# Listen addresses, as host:port or :port. The last ones used are saved in the data directory. If you change them or
# advertise, the other nodes learn the new addresses automatically.
cluster_addr: ":7401" # the other nodes (mutual TLS)
api_addr: ":7400"     # the API (TLS; plain HTTP only from this machine)
ingress_addr: ":7480" # HTTP traffic to the deployed projects

# Listen address for HTTPS traffic to the deployed projects. Default: port 7443 on the host of ingress_addr. If the port
# is in use, for example by another node on this machine, the node logs a warning and serves only plain HTTP.
ingress_tls_addr: ":7443"

# Trusted proxies, such as load balancers in front of the ingress: comma-separated IP addresses or networks. They may
# pass the client's address, host and scheme to applications with the X-Forwarded-For, -Host, -Proto and -Port headers,
# or with the PROXY protocol (version 1 or 2). These headers are overwritten in all other requests. A trusted proxy must
# remove the X-Forwarded headers that its clients send, or they can forge their address. Default: none.
trusted_proxies: ""
#trusted_proxies: 10.0.0.5, 192.168.0.0/16

# The engine that runs deployments. auto: the node serves sites itself, and runs containers if Docker is reachable when
# the node starts; it then keeps using Docker. docker: everything runs in containers, including sites. embedded: the node
# runs no containers.
engine: auto

# Address of the Docker engine, such as unix:///var/run/docker.sock. Default: DOCKER_HOST, or that socket.
docker_host: ""

# Labels that the placement constraints of services can select, such as disk=ssd,zone=eu-1. Default: none.
labels: ""

# PostgreSQL database to which the leader mirrors the state and its history; see docs/MIRROR.md. Use the same one on every
# node. The cluster never waits for it. Default: none. Put the password in a file, not here; it is rejected on the command
# line. With sslmode=verify-full the server's certificate must be signed by sslrootcert. sslcert and sslkey are the node's
# client certificate and key.
postgres: ""
#postgres: postgres://kontiki@db.example.org:5432/kontiki?sslmode=verify-full&sslrootcert=/etc/kontiki/db-ca.pem
postgres_password_file: ""
#postgres_password_file: /etc/kontiki/db-password

# Maximum size of an archive uploaded through this node. Unpacked, it may contain at most 200,000 files and 1 GiB.
max_upload: 512MiB

# Maximum number of concurrent image builds on this node. Default: half its cores.
builds: ""

# Graceful shutdown timeout, from 1s to 1h. For up to half of this time, the node keeps serving, until the load balancer sees
# /readyz fail and sends traffic elsewhere. In the second half it finishes in-flight requests. An idle node stops
# immediately. Set the stop timeout of systemd or your supervisor slightly higher.
stop_within: 30s

# Raft timeouts. heartbeat: how long a follower waits for the leader before it starts an election. election: how long a
# candidate waits for votes. lease: how long the leader can be without a quorum before it steps down. Each is from 20ms to 2s,
# with lease <= heartbeat <= election; use the same values on every node. Short timeouts replace a failed leader sooner; long
# ones suit slow networks. With the defaults shown here, the leader measures response times and lengthens the timeouts when
# needed. Other values are used as given.
#raft_heartbeat: 150ms
#raft_election: 150ms
#raft_lease: 120ms

# A file to which the node appends one JSON line for each request to a project. Rotate it by renaming it.
access_log: ""
#access_log: /var/lib/kontiki/access.log

# Logging to standard error. Levels: debug, info, warn, error. Formats: text, json, or auto, which is text
# on a terminal.
log_level: info
log_format: auto
