# A node's configuration, for kontiki init, join and server: --config kontiki.yaml, or KONTIKI_CONFIG.
#
# Every key is also a flag (--cluster-addr) and an environment variable (KONTIKI_CLUSTER_ADDR); a flag wins over the
# environment, which wins over this file. Keys that Kontiki does not know are refused, those that begin with x- are
# yours.

# The node's data directory. kontiki init and join want it empty or absent; nothing else may live in it.
data: /var/lib/kontiki

# The node's name, unique in the cluster and never used again once the node is removed.
node: n1

# Host name or IP by which the other nodes reach this one. Default: 127.0.0.1, good for one machine only.
advertise: 10.0.0.1

# Listen addresses, as host:port or :port. What kontiki init or join was given is kept in the data directory, so a
# server needs them only to listen elsewhere than it is known by.
cluster_addr: ":7401" # the other nodes (mutual TLS)
api_addr: ":7400"     # the API; TLS, and plain HTTP from this machine itself
ingress_addr: ":7480" # the users of what is deployed

# Load balancers and other proxies in front of the ingress, as IPs or networks with commas between them. Their headers
# X-Forwarded-For, -Host and -Proto are passed on to what is deployed, so that it knows who asks, and that he came by https.
# What everybody else says there is replaced. Default: none.
trusted_proxies: ""
#trusted_proxies: 10.0.0.5, 192.168.0.0/16

# What runs what is deployed: docker (containers, also for sites), embedded (the node serves sites itself and runs no
# containers), or auto, which is docker where an engine answers at the start, and from then on.
engine: auto

# Where the Docker engine is, such as unix:///var/run/docker.sock. Default: DOCKER_HOST, or that socket.
docker_host: ""

# A PostgreSQL database that the leader mirrors the state and its history to, the same on every node; see docs/MIRROR.md.
# The cluster never waits for it. Default: none. A password stands better in a file than here, and never on the command
# line. sslmode verify-full asks for a certificate that sslrootcert vouches for; sslcert and sslkey show one of our own.
postgres: ""
#postgres: postgres://kontiki@db.example.org:5432/kontiki?sslmode=verify-full&sslrootcert=/etc/kontiki/db-ca.pem
postgres_password_file: ""
#postgres_password_file: /etc/kontiki/db-password

# The largest archive that may be uploaded through this node. Unpacked, none has more than 20,000 files or 1 GiB.
max_upload: 512MiB

# How many images this node builds at a time. Default: half its cores.
builds: ""

# How long the node may take to stop while users are there, from 1s to 1h. For the first half, at most, it serves on until
# they have gone elsewhere, as a load balancer that asks for /readyz has them do; in the second half it finishes its answers.
# A node without users stops at once. What stops it (systemd, an orchestrator) should wait a little longer than that.
stop_within: 30s

# How long a follower waits for its leader before it stands for election, how long a candidate waits for votes, and how
# long a leader goes on without hearing from a majority. From 20ms to 2s, lease <= heartbeat <= election, best the same
# on every node. Shorter ones replace a dead leader sooner; longer ones suit nodes that are far apart.
raft_heartbeat: 150ms
raft_election: 150ms
raft_lease: 120ms

# What the node writes to standard error. Levels: debug, info, warn, error. Formats: text, json, or auto, which is text
# on a terminal.
log_level: info
log_format: auto
