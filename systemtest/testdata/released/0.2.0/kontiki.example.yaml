# A node's configuration, for kontiki init, join and server: --config kontiki.yaml, or KONTIKI_CONFIG.
#
# Every key is also a flag (--cluster-addr) and an environment variable (KONTIKI_CLUSTER_ADDR); a flag wins over the
# environment, which wins over this file. Unknown keys are refused. Keys that begin with x- are yours:
# Kontiki ignores them.

# The node's data directory. kontiki init and join need it empty or absent. Use it for nothing else.
data: /var/lib/kontiki

# The node's name, unique in the cluster and never used again once the node is removed.
node: n1

# Host name or IP by which the other nodes reach this one. Default: 127.0.0.1, good for one machine only.
advertise: 10.0.0.1

# Cluster addresses of other nodes, for when all nodes have moved at once and none finds another. One that is right is enough. Default:
# none; the nodes know where the others are.
peers: ""
#peers: n2=10.0.0.2:7401, n3=10.0.0.3:7401

# Listen addresses, as host:port or :port. The data directory keeps those that the node last had. A node that is started with other
# ones, or with another advertise, moves there: the other nodes follow.
cluster_addr: ":7401" # the other nodes (mutual TLS)
api_addr: ":7400"     # the API; TLS, and plain HTTP from this machine itself
ingress_addr: ":7480" # the users of the deployed projects

# Listen address for the same users over HTTPS. Default: port 7443 at the host of ingress_addr. When another process has the
# port, such as another node of this machine, the node says so in its log and serves users over plain HTTP only.
ingress_tls_addr: ":7443"

# Proxies that are believed when they say who asks, such as load balancers in front of the ingress: IPs or networks, separated by
# commas. They say it with the headers X-Forwarded-For, -Host, -Proto and -Port or, when they pass TCP connections on, with the
# PROXY protocol, version 1 or 2. Applications learn from that the user's address, the host and whether the user came by HTTPS.
# Such headers of all others are replaced. Default: none.
trusted_proxies: ""
#trusted_proxies: 10.0.0.5, 192.168.0.0/16

# What runs the deployments. docker: containers, also for sites. embedded: the node serves sites itself and runs no containers.
# auto: docker if an engine answers when the node starts, and from then on; else embedded.
engine: auto

# Address of the Docker engine, such as unix:///var/run/docker.sock. Default: DOCKER_HOST, or that socket.
docker_host: ""

# A PostgreSQL database that the leader mirrors the state and its history to, the same on every node; see docs/MIRROR.md.
# The cluster never waits for it. Default: none. Write the password into a file and not here; it is refused on the command
# line. With sslmode verify-full the server needs a certificate that sslrootcert has signed. sslcert and sslkey are the node's own
# certificate and key.
postgres: ""
#postgres: postgres://kontiki@db.example.org:5432/kontiki?sslmode=verify-full&sslrootcert=/etc/kontiki/db-ca.pem
postgres_password_file: ""
#postgres_password_file: /etc/kontiki/db-password

# The largest archive that may be uploaded through this node. Unpacked it may have at most 20,000 files and 1 GiB.
max_upload: 512MiB

# How many images this node builds at a time. Default: half its cores.
builds: ""

# How long the node may take to stop while it has users, from 1s to 1h. For at most the first half it continues to serve, until
# the load balancer, which asks for /readyz, has sent its users to other nodes. In the second half it finishes its answers. A node
# without users stops at once. Let systemd, or whatever stops the node, wait a little longer than this.
stop_within: 30s

# Timings of Raft. heartbeat: how long a follower waits for the leader before it starts an election. election: how long a
# candidate waits for votes. lease: how long a leader stays leader without contact to a majority. Each is from 20ms to 2s, with
# lease <= heartbeat <= election; use the same values on every node. Short ones replace a dead leader sooner. Long ones suit
# slow networks. With the defaults, which are these, the leader measures how late nodes answer, and uses longer timings while
# that is needed. Other values are used as given.
#raft_heartbeat: 150ms
#raft_election: 150ms
#raft_lease: 120ms

# What the node writes to standard error. Levels: debug, info, warn, error. Formats: text, json, or auto, which is text
# on a terminal.
log_level: info
log_format: auto
