# Example project file. kontiki.yaml, at the top of a folder or repository, configures how it is deployed. All keys are
# optional; `kontiki config docs` describes them.
#
# For a folder, kontiki deploy reads it locally. For a git repository (kontiki deploy --git, or a webhook) a node reads it.
# The node does not have your environment, so ${NAME} and env_file cannot be used there.
#
# Command-line flags override this file, which overrides the defaults. Unknown keys are rejected. Keys that begin with x-
# are ignored.

# Name of the project. --project overrides it.
project: shop

# Deploy the services of a compose file, even if the source has a Dockerfile. The settings of a single container below then
# belong in the compose file. The short form is: compose: compose.yaml
# compose:
#   files: [compose.yaml, compose.prod.yaml]
#   profiles: [workers]
#   route: web:8080 # the service that serves the project's URL, or none; default: inferred from the published ports

# Number of replicas: a number, all (one per node), or auto (all for a site, 1 for a container).
replicas: 2

# The container's port and command. They override the image's defaults.
port: 8080
command: [/app/server, --listen, ":8080"]

# A command that runs once in the new image before its containers start. If it fails, the deployment fails.
release: [/app/server, migrate]

# Commands that run in the same image, on a schedule or with kontiki jobs run.
jobs:
  report:
    command: [/app/server, report]
    triggers:
      schedule:
        - cron: "0 3 * * *"
          timezone: Europe/Berlin # default UTC
          concurrency: forbid     # or queue, if the previous run has not finished
          missed_fires: one       # or skip, after an outage
    timeout: 30m
    retries: 2

# Environment variables, as a mapping or a list of NAME=VALUE. ${NAME} expands to a variable from the environment of
# kontiki deploy. Do not put secrets here: kontiki env set stores them encrypted.
env:
  LOG_LEVEL: info
  GREETING: ${GREETING:-hello}
  PRICE: 5 $${not a variable}
env_file: [shop.env] # NAME=VALUE lines; the env key takes precedence. These files are not uploaded.

# Health check. A deployment must pass it before it goes live, and is checked continuously afterwards. Types: http, tcp,
# command, or docker (the image's HEALTHCHECK).
health:
  type: http
  path: /healthz
  host: shop.example.org # Host header of the check; default: the first custom domain
  interval: 10s
  timeout: 2s
  retries: 3
  start_period: 20s
  # With type: command
  # command: [/app/server, --check]

# Resource limits of the container. Default: 512 MiB of memory and 512 processes.
resources:
  memory: 512MiB
  cpus: 1.5
  pids: 200

# Named volumes. Each replica has its own, on its node, and is unavailable while that node is down, unless it fails over. The
# old container stops before the new one starts. Set overlap if both can safely use the volumes at the same time.
volumes:
  - data:/var/lib/shop
  - assets:/srv/assets:ro
overlap: true

# Data in the image's VOLUME paths. keep (the default for one replica): it is kept until the project is deleted. fresh (the
# default for several replicas and for previews): each container starts with the image's files.
image_volumes: fresh

# Domains of the project, in addition to shop.<base domain>.
domains: [shop.example.org, www.shop.example.org]

# Time between the stop signal and killing the container.
stop_grace: 15s

# How long the application may take to begin its response, and how long a replaced container may take to finish its requests.
response_timeout: 2m
drain: 10m

# Runtime options. They override the image's defaults.
entrypoint: [/usr/bin/shop]
user: "1000:1000"
init: true
read_only: true
tmpfs: [/tmp]
shm_size: 256MiB
ulimits:
  nofile: 65536
  core: 0:0
# Capabilities beyond Docker's defaults must be allowed with kontiki host-rights grant.
cap_add: [FSETID]
# cap_drop: [KILL]
# preset: docker # the defaults of a Compose service: more capabilities, and no limits
# working_dir: /app
# stop_signal: SIGQUIT
# tty: true
# stdin_open: true
# group_add: [audio]
# extra_hosts: ["legacy.example.org:192.0.2.7"]
# labels: {team: shop}
# sysctls: {net.core.somaxconn: 1024}

# Access to the node. An administrator must allow each of these with kontiki host-rights grant.
# mounts: [/srv/media:/media:ro]
# devices: [/dev/dri]
# security_opt: [seccomp=unconfined]
# privileged: true
# network_mode: host
# pid: host
# ipc: host

# Snapshot the volumes on a schedule, and before a deployment runs a migration or replaces the container. Short form: snapshots: 1h
snapshots:
  every: 1h
  max_pause: 10s
  keep_hourly: 24
  keep_daily: 7
  keep_weekly: 4
  # Dump the data instead of pausing the container. Snapshots then omit its other writable volumes. Not with failover.
  # hook:
  #   command: pg_dump -U postgres -f /dumps/db.sql
  #   volume: dumps
  #   timeout: 10m

# If the node with the volumes is lost, start on another one from a snapshot, provided that this loses at most max_loss of writes.
# The container then stops whenever its node has had no quorum for the duration of the lease. Short form: failover: 2h
# It requires three nodes and a snapshot schedule, and does not apply while replicas on other nodes have their own volumes.
failover:
  max_loss: 2h
  lease: 45s

# Roll back automatically if the deployment becomes unhealthy within this time after going live.
rollback_window: 5m
# Also roll back if it responds with clearly more 5xx errors than the previous deployment.
rollback_on_errors: true

# Deploy a push or a pull request only if it changes one of these paths, in .gitignore syntax.
# watch: [apps/shop/, package-lock.json, "!*.md"]

# https: on (the default) redirects HTTP to HTTPS once the host has a certificate; off serves HTTP and requests no certificate;
# only never serves content over HTTP. hsts makes browsers use only HTTPS for that long, and cannot be revoked.
https: on
hsts: 8760h

# Redirects. The first match applies, and the query string is kept. A host-to-host redirect also keeps the path.
redirects:
  - {from: www.shop.example.org, to: "https://shop.example.org"}
  - {from: /catalogue/*, to: "/products/:splat", status: 301}
  - {from: /sale, to: /offers, status: 302}
# Short form, which uses status 308:
# redirects:
#   www.shop.example.org: https://shop.example.org
#   /catalogue/*: /products/:splat

# Response headers, for all paths or for specific ones. "" removes a header.
headers:
  X-Frame-Options: DENY
  X-Powered-By: ""
  /assets/*:
    Cache-Control: public, max-age=31536000, immutable

# For sites. spa serves index.html for unknown paths that have no file extension or that a browser navigates to.
# not_found is the page for other unknown paths (default /404.html).
spa: false
not_found: /errors/404.html

# Restricts the project, its previews and its old deployments. A client needs either a password or an address in the networks.
# Generate the hash with kontiki hash-password; do not escape its $ signs.
access:
  users:
    team: $2a$10$Xl0yhvzLIaJCDdKBS0Lld.ksK7c2Zytg/ZKFdtIYYQUv8rUfvCR4W
  networks: [10.0.0.0/8, "2001:db8::/32"]

# Per-request limits: the size of the body, and the time until the response is complete.
limits:
  body: 100MiB
  time: 1h

# Use h2c (HTTP/2 without TLS) for gRPC servers.
protocol: http1

# For applications with customer domains: Kontiki requests this path with ?domain=<host> to check whether to serve a host.
domain_check: /internal/domains

# A private network for the project. Each linked project must also link to this one. Ports are published on every node.
network:
  private: true
  links: [billing]
  # aliases: [store]
  # dns: [192.0.2.53]
  ports: ["2222:22", 5353/udp]

# How the source is built into an image.
build:
  # The folder to build from. The Dockerfile's path is relative to it.
  context: .
  dockerfile: deploy/Dockerfile
  target: release
  args:
    EDITION: full
  no_cache: false
  # For a private base image: a credential that was stored with kontiki credential set. If a node reads this file, as for a
  # repository or an archive, you must name the credential on the command line too: kontiki deploy --build-credential.
  credential: base-images
  # For steps with RUN --mount=type=ssh: a stored ssh credential. If a node reads this file, also pass --build-ssh. Steps can
  # read the project's variables with RUN --mount=type=secret,id=NAME.
  ssh: deploy-key
  # To deploy a directory of the source as a static site instead of building an image:
  # output: dist
  # Without a Dockerfile, Kontiki detects the stack and generates one. auto does so even if there is a Dockerfile or an index.html.
  # auto: true
  # These keys override parts of the generated Dockerfile:
  # image: node:22
  # runtime_image: node:22-slim
  # packages: [ffmpeg]
  # command: npm run build
  # start: node dist/server.js

# Overrides for each environment. Maps are merged with the ones above; other values replace them.
# kontiki deploy --environment staging
environments:
  staging:
    project: shop-staging
    replicas: 1
    domains: [staging.shop.example.org]
    env:
      LOG_LEVEL: debug
  # To deploy a git repository instead of this folder:
  mirror:
    git:
      url: https://git.example.org/shop/shop.git
      ref: main
      credential: shop-deploy
      submodules: false
      lfs: false
  # To deploy a container image instead of this folder:
  stable:
    image:
      reference: registry.example.org/shop/shop:1.4
      credential: registry
      pull: missing

x-owner: the shop team
