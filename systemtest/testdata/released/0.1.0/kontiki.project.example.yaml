# A project file: kontiki.yaml at the top of a folder or repository says how it is to be deployed. Every key may be left
# out. `kontiki config docs` tells of each.
#
# kontiki deploy reads it where it runs. Of a git repository that the cluster gets by itself (kontiki deploy --git, a
# webhook) a node reads it, which has no environment of yours: no ${NAME} and no env_file there.
#
# What the command line says wins over this file, which wins over the defaults. Keys that Kontiki does not know are
# refused; those that begin with x- are yours.

# The project, where the command line gives no --project.
project: shop

# On how many nodes it runs: a number, all, or auto: all for a site and 1 for a container.
replicas: 2

# The port the container listens on, and what it runs in place of the image's own command.
port: 8080
command: [/app/server, --listen, ":8080"]

# Its environment. Names and values, or a list of NAME=VALUE. ${NAME} is taken from where kontiki deploy runs. Passwords
# are better not written here at all: kontiki env set stores them encrypted.
env:
  LOG_LEVEL: info
  GREETING: ${GREETING:-hello}
  PRICE: 5 $${not a variable}
env_file: [shop.env] # lines of NAME=VALUE; env wins over them. Such files are not uploaded.

# How a version is judged before it serves, and from then on. Types: http, tcp, command, or docker: the image's own.
health:
  type: http
  path: /healthz
  interval: 10s
  timeout: 2s
  retries: 3
  start_period: 20s
  # With type: command
  # command: [/app/server, --check]

# What the container may use at most.
resources:
  memory: 512MiB
  cpus: 1.5
  pids: 200

# Named volumes, kept on the node of the project: the service runs there only, and is down while that node is. A container
# with volumes is stopped before the next one starts, unless overlap says that the application can share them.
volumes:
  - data:/var/lib/shop
  - assets:/srv/assets:ro
overlap: true

# Host names the project answers to, besides shop.<base domain>.
domains: [shop.example.org, www.shop.example.org]

# Between telling the container to stop and killing it.
stop_grace: 15s

# Go back by itself when the version turns unhealthy within this time after the switch.
rollback_window: 5m

# How an image is made of the source.
build:
  dockerfile: deploy/Dockerfile
  target: release
  args:
    EDITION: full
  no_cache: false
  # For a private base image: a credential that was stored with kontiki credential set. Of a repository or an archive, whose
  # kontiki.yaml a node reads, it has to be named by who deploys it too: kontiki deploy --build-credential.
  credential: base-images
  # A directory of the source that is a static site, in place of an image:
  # output: dist

# For each environment, what differs: maps are merged with the ones above, all else replaces them.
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
