# A project file: kontiki.yaml at the top of a folder or repository says how to deploy it. All keys are optional.
# `kontiki config docs` describes them.
#
# For a folder, kontiki deploy reads it where it runs. For a git repository (kontiki deploy --git, a webhook) a node reads it. The
# node does not have your environment: ${NAME} and env_file cannot be used there.
#
# Flags of the command line win over this file, and this file wins over the defaults. Unknown keys are refused. Keys that begin
# with x- are yours: Kontiki ignores them.

# Name of the project. --project wins over it.
project: shop

# Number of nodes that run it, all, or auto, which means all for a site and 1 for a container.
replicas: 2

# The port that the container listens on, and its command, instead of the image's own.
port: 8080
command: [/app/server, --listen, ":8080"]

# Its environment variables: names and values, or a list of NAME=VALUE. ${NAME} stands for a variable of the environment that
# kontiki deploy runs in. Do not write passwords here: kontiki env set stores them encrypted.
env:
  LOG_LEVEL: info
  GREETING: ${GREETING:-hello}
  PRICE: 5 $${not a variable}
env_file: [shop.env] # lines of NAME=VALUE; env wins over them. Such files are not uploaded.

# Health check: a version has to pass it before it serves, and is checked from then on. Types: http, tcp, command, or docker,
# which is the image's own.
health:
  type: http
  path: /healthz
  host: shop.example.org # Host header of the check; default: the first of the domains
  interval: 10s
  timeout: 2s
  retries: 3
  start_period: 20s
  # With type: command
  # command: [/app/server, --check]

# Limits of the container.
resources:
  memory: 512MiB
  cpus: 1.5
  pids: 200

# Named volumes. They are on one node: the service runs only there, and is down while that node is. The old container stops before
# the new one starts, unless overlap says that the application can share the volumes.
volumes:
  - data:/var/lib/shop
  - assets:/srv/assets:ro
overlap: true

# Data that containers write to the VOLUME paths of their image. keep, the default for one replica: they stay until the project is
# deleted. fresh, the default for several replicas and for previews: each container starts with the files of the image.
image_volumes: fresh

# Host names of the project, besides shop.<base domain>.
domains: [shop.example.org, www.shop.example.org]

# Time between the signal to stop and killing the container.
stop_grace: 15s

# How long the application may take to begin its response, and how long a replaced container may take to finish its requests.
response_timeout: 2m
drain: 10m

# How the process runs, instead of what the image says.
entrypoint: [/usr/bin/shop]
user: "1000:1000"
init: true
read_only: true
tmpfs: [/tmp]
shm_size: 256MiB
ulimits:
  nofile: 65536
  core: 0:0

# Roll back automatically if the version becomes unhealthy within this time after the switch.
rollback_window: 5m

# Plain HTTP: on, the default, redirects to HTTPS once the host has a certificate; off answers, and orders no certificate; only
# never answers with content. hsts tells browsers to use only HTTPS for that long: it cannot be taken back from them.
https: on
hsts: 8760h

# Redirects. The first that matches counts, and the query is kept. A host that leads to a host keeps the path too.
redirects:
  - {from: www.shop.example.org, to: "https://shop.example.org"}
  - {from: /catalogue/*, to: "/products/:splat", status: 301}
  - {from: /sale, to: /offers, status: 302}
# The same without a status, which is then 308:
# redirects:
#   www.shop.example.org: https://shop.example.org
#   /catalogue/*: /products/:splat

# Headers of the responses: for all paths, and for some. "" removes a header.
headers:
  X-Frame-Options: DENY
  X-Powered-By: ""
  /assets/*:
    Cache-Control: public, max-age=31536000, immutable

# For a site: unknown paths without a file extension get index.html, as single-page applications need it, or other unknown paths the
# page that not_found names instead of /404.html.
spa: false
not_found: /errors/404.html

# Who may use the project, its previews and its old versions: users with a password, and everybody in the networks. Either is enough.
# The command kontiki hash-password makes the hash; its $ signs stay as they are.
access:
  users:
    team: $2a$10$Xl0yhvzLIaJCDdKBS0Lld.ksK7c2Zytg/ZKFdtIYYQUv8rUfvCR4W
  networks: [10.0.0.0/8, "2001:db8::/32"]

# Limits of one request: the size of its body, and the time to the end of its response.
limits:
  body: 100MiB
  time: 1h

# h2c, HTTP/2 without TLS, is for containers that speak gRPC.
protocol: http1

# For applications whose customers bring their own domains: this path is asked, with ?domain=<host>, whether a host is one of theirs.
domain_check: /internal/domains

# How the source is built into an image.
build:
  dockerfile: deploy/Dockerfile
  target: release
  args:
    EDITION: full
  no_cache: false
  # For a private base image: a credential that was stored with kontiki credential set. If a node reads this file, as for a
  # repository or an archive, you must name the credential on the command line too: kontiki deploy --build-credential.
  credential: base-images
  # For steps with RUN --mount=type=ssh: a stored credential of kind ssh. The same holds for it, with --build-ssh. A step gets the
  # project's variables with RUN --mount=type=secret,id=NAME.
  ssh: deploy-key
  # A directory of the source that is a static site, instead of an image:
  # output: dist

# Overlays by name of the environment: their maps are merged with the ones above; other values replace them.
# kontiki deploy --environment staging
environments:
  staging:
    project: shop-staging
    replicas: 1
    domains: [staging.shop.example.org]
    env:
      LOG_LEVEL: debug
  # The folder itself is deployed, unless the file names something else: a repository ...
  mirror:
    git:
      url: https://git.example.org/shop/shop.git
      ref: main
      credential: shop-deploy
      submodules: false
      lfs: false
  # ... or an image.
  stable:
    image:
      reference: registry.example.org/shop/shop:1.4
      credential: registry
      pull: missing

x-owner: the shop team
