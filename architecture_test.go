// Package kontiki_test checks the import rules of the whole module.
package kontiki_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// arrows lists the module's packages that each package may import. TestLayers limits what may be added here.
var arrows = map[string][]string{
	"api":                                 {"errs", "fsm", "internal/base/input", "inventory"},
	"client":                              {"api", "errs", "fsm", "internal/base/backoff", "internal/base/input", "internal/base/iofunc", "internal/exec/stream"},
	"cluster":                             {"errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/halfopen", "internal/base/loop", "internal/base/rawconn", "internal/peer", "pki"},
	"cmd":                                 {"api", "client", "cmd/internal/access", "cmd/internal/backup", "cmd/internal/cli", "cmd/internal/cluster", "cmd/internal/database", "cmd/internal/deploy", "cmd/internal/project", "cmd/internal/server", "cmd/internal/setup", "cmd/internal/volume", "errs", "fsm", "internal/base/buildinfo", "internal/base/input"},
	"cmd/demo":                            {"api", "client", "errs", "fsm", "internal/base/loop", "internal/base/loopback", "internal/certs/testca", "internal/mirror/pgserver", "internal/source", "internal/upload", "pki", "testdata"},
	"cmd/internal/access":                 {"api", "client", "cmd/internal/cli", "errs", "fsm", "internal/auth", "internal/base/backoff", "internal/base/input", "internal/base/textfile", "internal/config/contexts"},
	"cmd/internal/backup":                 {"api", "client", "cmd/internal/cli", "errs", "fsm", "internal/backup", "internal/base/backoff", "internal/base/buildinfo", "internal/base/disk", "internal/base/textfile"},
	"cmd/internal/cli":                    {"api", "client", "errs", "fsm", "internal/base/bytesize", "internal/base/input", "internal/base/iofunc", "internal/base/textfile", "internal/config", "internal/config/contexts"},
	"cmd/internal/cli/clitest":            {},
	"cmd/internal/cluster":                {"api", "client", "cmd/internal/cli", "cmd/internal/volume", "errs", "fsm", "internal/base/backoff", "internal/base/buildinfo", "internal/base/input", "internal/base/textfile", "internal/certs/certfile", "internal/engine", "internal/plantext", "inventory"},
	"cmd/internal/database":               {"api", "client", "cmd/internal/backup", "cmd/internal/cli", "cmd/internal/deploy", "cmd/internal/volume", "errs", "fsm", "internal/base/backoff", "internal/base/bytesize", "internal/base/iofunc"},
	"cmd/internal/deploy":                 {"api", "client", "cmd/internal/cli", "errs", "fsm", "internal/auth", "internal/base/backoff", "internal/base/feature", "internal/base/input", "internal/base/loop", "internal/base/textfile", "internal/build", "internal/config", "internal/config/compose", "internal/deploy", "internal/detect", "internal/ingress/rules", "internal/plantext", "internal/source", "internal/upload"},
	"cmd/internal/project":                {"api", "client", "cmd/internal/backup", "cmd/internal/cli", "cmd/internal/cluster", "cmd/internal/database", "cmd/internal/deploy", "cmd/internal/volume", "errs", "fsm", "internal/backup/project", "internal/base/backoff", "internal/base/feature", "internal/base/input", "internal/base/textfile", "internal/exec/archive", "internal/plantext"},
	"cmd/internal/server":                 {"api", "client", "cmd/demo", "cmd/internal/access", "cmd/internal/backup", "cmd/internal/cli", "cmd/internal/deploy", "cmd/internal/volume", "errs", "fsm", "internal/backup", "internal/base/buildinfo", "internal/base/cgroup", "internal/base/disk", "internal/base/input", "internal/base/iofunc", "internal/base/loopback", "internal/config", "internal/config/contexts", "internal/config/nodeconf", "internal/database/replay", "internal/database/supervisor", "internal/engine", "internal/engine/teardown", "internal/exec/sidecar", "internal/network/router", "internal/static", "internal/upgrade", "internal/volume", "internal/volume/lease", "internal/volume/snapshot", "inventory", "node"},
	"cmd/internal/setup":                  {"api", "client", "cmd/internal/cli", "errs", "fsm", "internal/base/input", "internal/config/contexts", "internal/provision"},
	"cmd/internal/volume":                 {"api", "client", "cmd/internal/backup", "cmd/internal/cli", "cmd/internal/deploy", "errs", "fsm", "internal/backup", "internal/base/backoff", "internal/base/iofunc", "internal/config/compose", "internal/plantext", "internal/volume"},
	"cmd/kontiki":                         {"cmd"},
	"errs":                                {},
	"fsm":                                 {"errs", "internal/base/feature"},
	"fsm/fsmtest":                         {"errs", "fsm"},
	"httpapi":                             {"api", "errs", "fsm", "httpapi/internal/access", "httpapi/internal/cluster", "httpapi/internal/databases", "httpapi/internal/deployments", "httpapi/internal/monitoring", "httpapi/internal/projects", "httpapi/internal/rest", "httpapi/internal/volumes", "internal/base/backoff", "internal/base/deadline", "internal/base/feature", "internal/monitor", "internal/source", "inventory"},
	"httpapi/internal/access":             {"api", "errs", "fsm", "httpapi/internal/rest", "internal/auth", "internal/auth/oidc", "internal/base/feature", "internal/base/input"},
	"httpapi/internal/cluster":            {"api", "errs", "fsm", "httpapi/internal/rest", "internal/base/feature", "internal/reconcile/impact", "internal/reconcile/placement", "inventory"},
	"httpapi/internal/databases":          {"api", "errs", "fsm", "httpapi/internal/rest", "internal/base/backoff", "internal/database/attach", "internal/deploy"},
	"httpapi/internal/deployments":        {"api", "errs", "fsm", "httpapi/internal/rest", "internal/base/feature", "internal/config", "internal/deploy", "internal/forge", "internal/jobs/cron", "internal/reconcile/placement", "internal/source"},
	"httpapi/internal/monitoring":         {"api", "errs", "fsm", "httpapi/internal/rest", "internal/base/feature", "internal/base/input", "internal/monitor"},
	"httpapi/internal/projects":           {"api", "errs", "fsm", "httpapi/internal/rest", "internal/base/feature", "internal/base/input", "internal/base/loop", "internal/certs/certfile", "internal/config", "internal/deploy", "internal/exec", "internal/exec/stream", "internal/jobs/cron", "internal/logs", "internal/monitor"},
	"httpapi/internal/rest":               {"api", "errs", "fsm", "internal/base/feature", "internal/base/input", "internal/monitor", "internal/reconcile/placement"},
	"httpapi/internal/volumes":            {"api", "errs", "fsm", "httpapi/internal/rest", "internal/base/feature", "internal/deploy", "internal/reconcile/placement"},
	"internal/agent":                      {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/feature", "internal/base/lock", "internal/base/loop", "internal/database/attach", "internal/database/failover", "internal/engine", "internal/secret", "internal/secret/credential", "internal/volume/trash", "inventory"},
	"internal/agent/sites":                {"fsm", "internal/agent", "internal/base/backoff", "internal/base/iofunc", "internal/build", "internal/engine", "internal/source", "internal/static", "inventory"},
	"internal/auth":                       {"errs", "internal/base/lock"},
	"internal/auth/oidc":                  {"errs", "fsm", "internal/base/coalesce", "internal/base/netguard"},
	"internal/auth/oidc/oidctest":         {"api"},
	"internal/backup":                     {"errs", "fsm", "internal/base/feature", "internal/base/iofunc"},
	"internal/backup/create":              {"api", "errs", "fsm", "internal/backup", "internal/backup/schedule", "internal/backup/store", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/iofunc", "internal/base/watchdog", "internal/blob", "internal/reconcile", "internal/secret/credential", "internal/volume", "pki"},
	"internal/backup/project":             {"errs", "fsm", "internal/backup", "internal/base/fault", "internal/base/feature", "internal/blob", "internal/database/wal", "internal/secret", "internal/volume/remote", "internal/volume/remote/layout", "pki"},
	"internal/backup/schedule":            {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/loop", "internal/propose"},
	"internal/backup/store":               {"errs", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/iofunc", "internal/base/watchdog"},
	"internal/base/backoff":               {},
	"internal/base/buildinfo":             {},
	"internal/base/bytesize":              {},
	"internal/base/cgroup":                {},
	"internal/base/coalesce":              {},
	"internal/base/deadline":              {},
	"internal/base/deadline/deadlinetest": {},
	"internal/base/disk":                  {"errs", "internal/base/iofunc"},
	"internal/base/fault":                 {},
	"internal/base/feature":               {},
	"internal/base/halfopen":              {},
	"internal/base/hashcache":             {},
	"internal/base/input":                 {"errs"},
	"internal/base/iofunc":                {},
	"internal/base/listen":                {"internal/base/backoff"},
	"internal/base/lock":                  {},
	"internal/base/loop":                  {"internal/base/backoff"},
	"internal/base/loopback":              {},
	"internal/base/netguard":              {"errs"},
	"internal/base/rawconn":               {},
	"internal/base/scratch":               {},
	"internal/base/testtier":              {},
	"internal/base/textfile":              {"errs"},
	"internal/base/unixmode":              {},
	"internal/base/watchdog":              {"internal/base/iofunc"},
	"internal/blob":                       {"errs", "internal/base/coalesce", "internal/base/disk", "internal/base/fault", "internal/base/hashcache", "internal/base/iofunc", "internal/blob/chunk", "internal/peer"},
	"internal/blob/chunk":                 {"errs", "internal/base/hashcache"},
	"internal/blob/replicate":             {"errs", "fsm", "internal/agent", "internal/base/loop", "internal/blob", "internal/peer", "internal/reconcile/placement"},
	"internal/build":                      {"api", "errs", "fsm", "internal/agent", "internal/base/disk", "internal/base/feature", "internal/config", "internal/config/compose", "internal/deploy", "internal/detect", "internal/engine", "internal/ingress/rules", "internal/secret/credential", "internal/source", "internal/source/treemount"},
	"internal/carotate":                   {"api", "errs", "fsm", "internal/base/fault", "internal/base/feature", "internal/base/loop", "internal/secret", "pki"},
	"internal/certs":                      {"api", "errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/feature", "internal/base/loop", "internal/propose"},
	"internal/certs/acmetest":             {"internal/base/loopback", "internal/base/testtier", "internal/certs/testca"},
	"internal/certs/certfile":             {"api", "errs", "fsm"},
	"internal/certs/testca":               {"internal/base/loopback"},
	"internal/config":                     {"api", "errs", "fsm", "internal/base/input", "internal/base/textfile", "internal/ingress/rules", "internal/jobs/cron", "internal/secret", "internal/source"},
	"internal/config/compose":             {"errs", "fsm", "internal/base/feature", "internal/base/textfile", "internal/config", "internal/detect", "internal/engine", "internal/jobs/cron", "internal/secret", "internal/source", "internal/source/treemount"},
	"internal/config/contexts":            {"api", "client", "errs", "internal/base/disk", "internal/base/input", "internal/base/textfile", "internal/config", "pki"},
	"internal/config/nodeconf":            {"cluster", "errs", "fsm", "internal/base/disk", "internal/base/input", "internal/base/textfile", "internal/config"},
	"internal/dashboard":                  {"api", "client", "errs", "fsm", "internal/auth", "internal/backup", "internal/base/buildinfo", "internal/base/bytesize", "internal/base/coalesce", "internal/base/deadline", "internal/base/input", "internal/certs/certfile", "internal/config", "internal/config/compose", "internal/deploy", "internal/detect", "internal/exec/stream", "internal/plantext", "internal/source"},
	"internal/database/archiver":          {"errs", "fsm", "internal/base/loop", "internal/base/watchdog", "internal/database/spool"},
	"internal/database/attach":            {"errs", "fsm"},
	"internal/database/dump":              {"api", "errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/iofunc", "internal/engine", "internal/source"},
	"internal/database/failover":          {"errs", "fsm", "internal/base/backoff"},
	"internal/database/groups":            {"api", "errs", "fsm", "internal/base/fault", "internal/base/loop", "internal/database/failover", "internal/engine", "internal/peer", "internal/reconcile/placement", "internal/secret"},
	"internal/database/replay":            {"errs", "internal/base/disk", "internal/database/spool", "internal/volume"},
	"internal/database/spool":             {"internal/base/bytesize", "internal/base/disk"},
	"internal/database/supervisor":        {"errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/database/archiver", "internal/database/failover", "internal/database/spool"},
	"internal/database/wal":               {"api", "errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/loop", "internal/database/archiver", "internal/database/spool", "internal/peer", "internal/propose", "internal/volume/remote", "internal/volume/snapshot"},
	"internal/deploy":                     {"api", "errs", "fsm", "internal/base/bytesize", "internal/base/feature", "internal/reconcile/placement"},
	"internal/detect":                     {"errs", "fsm", "internal/base/textfile"},
	"internal/engine":                     {"api", "errs", "fsm", "internal/base/disk", "internal/database/supervisor", "internal/network", "internal/secret/credential", "internal/volume", "inventory"},
	"internal/engine/buildkit":            {"errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/base/watchdog", "internal/engine", "internal/secret/credential"},
	"internal/engine/docker":              {"errs", "fsm", "internal/engine", "internal/engine/docker/apps", "internal/engine/docker/containers", "internal/engine/docker/daemon", "internal/engine/docker/exec", "internal/engine/docker/images", "internal/engine/docker/networks", "internal/engine/docker/toolbox", "internal/engine/docker/volumes", "inventory"},
	"internal/engine/docker/apps":         {"errs", "fsm", "internal/base/backoff", "internal/database/failover", "internal/database/supervisor", "internal/engine", "internal/engine/docker/containers", "internal/engine/docker/daemon", "internal/engine/docker/images", "internal/engine/docker/networks", "internal/engine/docker/volumes", "inventory"},
	"internal/engine/docker/containers":   {"errs", "fsm", "internal/base/backoff", "internal/base/cgroup", "internal/base/fault", "internal/engine", "internal/engine/docker/daemon", "internal/engine/docker/toolbox", "internal/engine/docker/volumes", "internal/network/veth", "internal/volume", "inventory"},
	"internal/engine/docker/daemon":       {"errs", "fsm", "internal/base/coalesce", "internal/base/disk", "internal/base/fault", "internal/base/watchdog", "internal/engine", "internal/network"},
	"internal/engine/docker/dockertest":   {"internal/base/scratch", "internal/base/testtier"},
	"internal/engine/docker/exec":         {"api", "errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/iofunc", "internal/base/watchdog", "internal/engine", "internal/engine/docker/apps", "internal/engine/docker/containers", "internal/engine/docker/daemon", "internal/engine/docker/images", "internal/engine/docker/toolbox", "internal/engine/docker/volumes"},
	"internal/engine/docker/images":       {"errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/base/iofunc", "internal/base/watchdog", "internal/engine", "internal/engine/buildkit", "internal/engine/docker/daemon", "internal/engine/docker/toolbox", "internal/secret/credential", "inventory"},
	"internal/engine/docker/networks":     {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/engine/docker/containers", "internal/engine/docker/daemon", "internal/engine/docker/toolbox", "internal/network"},
	"internal/engine/docker/toolbox":      {"errs", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/iofunc", "internal/base/watchdog", "internal/engine", "internal/engine/docker/daemon", "internal/volume"},
	"internal/engine/docker/volumes":      {"errs", "fsm", "internal/base/backoff", "internal/base/cgroup", "internal/base/disk", "internal/base/fault", "internal/base/iofunc", "internal/base/lock", "internal/database/supervisor", "internal/engine", "internal/engine/docker/daemon", "internal/engine/docker/toolbox", "internal/source/treemount", "internal/volume", "inventory"},
	"internal/engine/teardown":            {"internal/base/disk", "internal/engine", "inventory"},
	"internal/engine/transfer":            {"errs", "fsm", "internal/engine", "internal/peer"},
	"internal/errorrate":                  {"api", "errs", "fsm", "internal/base/loop"},
	"internal/exec":                       {"api", "errs", "fsm", "internal/base/disk", "internal/base/iofunc", "internal/base/lock", "internal/database/dump", "internal/engine", "internal/exec/archive", "internal/exec/stream", "internal/peer"},
	"internal/exec/archive":               {"errs", "internal/base/unixmode"},
	"internal/exec/sidecar":               {"internal/base/backoff"},
	"internal/exec/stream":                {"api", "errs"},
	"internal/fence":                      {"api", "errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/base/loop", "internal/peer", "pki"},
	"internal/forge":                      {"errs", "fsm", "internal/secret/credential"},
	"internal/forge/forgetest":            {"fsm"},
	"internal/ingress":                    {"api", "errs", "fsm", "internal/base/coalesce", "internal/base/fault", "internal/base/rawconn", "internal/errorrate", "internal/ingress/proxy", "internal/ingress/rules"},
	"internal/ingress/local":              {"errs", "fsm", "internal/base/lock", "internal/ingress", "internal/ingress/rules", "internal/static"},
	"internal/ingress/proxy":              {"errs", "fsm", "internal/base/halfopen", "internal/base/rawconn"},
	"internal/ingress/rules":              {"errs", "fsm", "internal/base/lock", "internal/base/textfile"},
	"internal/jobs":                       {"errs", "fsm", "internal/base/fault", "internal/base/loop", "internal/jobs/cron", "internal/reconcile/placement"},
	"internal/jobs/cron":                  {"errs", "fsm"},
	"internal/leader":                     {"api", "errs", "fsm", "internal/base/backoff", "internal/base/feature", "internal/peer", "internal/reconcile", "internal/reconcile/placement", "inventory", "pki"},
	"internal/logs":                       {"api", "errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/base/loop", "internal/engine", "internal/peer", "internal/secret", "inventory"},
	"internal/member":                     {"api", "cluster", "errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/loop", "internal/peer", "pki"},
	"internal/member/readiness":           {"cluster", "errs", "fsm", "internal/base/backoff", "internal/base/loop"},
	"internal/member/statecheck":          {"api", "errs", "fsm", "internal/base/backoff", "internal/base/feature", "internal/peer", "pki"},
	"internal/mirror":                     {"api", "errs", "fsm", "internal/base/fault", "internal/base/loop"},
	"internal/mirror/pgserver":            {"internal/base/scratch"},
	"internal/mirror/postgrestest":        {"internal/base/testtier", "internal/mirror/pgserver"},
	"internal/monitor":                    {"api", "errs", "fsm", "internal/base/backoff", "internal/base/bytesize", "internal/base/feature", "internal/base/loop", "internal/plantext", "internal/reconcile/placement", "inventory"},
	"internal/monitor/loglevel":           {"api", "errs", "internal/peer"},
	"internal/monitor/notify":             {"api", "errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/netguard", "internal/secret"},
	"internal/monitor/notify/notifytest":  {},
	"internal/monitor/profile":            {"api", "errs", "internal/base/backoff", "internal/peer"},
	"internal/monitor/usage":              {"api", "fsm", "internal/engine"},
	"internal/network":                    {"errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "inventory"},
	"internal/network/router":             {"fsm", "internal/network"},
	"internal/network/veth":               {},
	"internal/peer":                       {"errs", "internal/base/watchdog"},
	"internal/plantext":                   {"api", "fsm", "internal/base/bytesize"},
	"internal/preview":                    {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/loop", "internal/forge", "internal/secret/credential"},
	"internal/propose":                    {"errs", "fsm", "internal/base/backoff"},
	"internal/provision":                  {"api", "errs", "fsm", "internal/base/backoff"},
	"internal/reconcile":                  {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/feature", "internal/reconcile/placement", "inventory"},
	"internal/reconcile/impact":           {"api", "fsm", "internal/reconcile", "internal/reconcile/placement"},
	"internal/reconcile/placement":        {"errs", "fsm", "internal/base/feature", "inventory"},
	"internal/secret":                     {"api", "errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/base/loop", "internal/peer", "internal/secret/credential"},
	"internal/secret/credential":          {},
	"internal/secret/secrettest":          {"fsm", "internal/secret/credential"},
	"internal/source":                     {"errs", "internal/base/bytesize", "internal/base/disk", "internal/base/fault", "internal/base/hashcache", "internal/base/iofunc", "internal/base/netguard", "internal/base/textfile", "internal/base/unixmode", "internal/blob/chunk"},
	"internal/source/treemount":           {"errs"},
	"internal/static":                     {"errs", "internal/base/disk", "internal/base/fault", "internal/base/lock", "internal/source", "inventory"},
	"internal/upgrade":                    {"api", "client", "errs", "fsm", "internal/base/backoff", "internal/base/buildinfo", "internal/base/disk", "internal/base/fault", "internal/config"},
	"internal/upload":                     {"api", "client", "errs", "fsm", "internal/blob/chunk", "internal/config", "internal/config/compose", "internal/deploy", "internal/detect", "internal/engine", "internal/ingress/rules", "internal/source"},
	"internal/volume":                     {"internal/base/disk"},
	"internal/volume/hostpath":            {"errs", "fsm", "internal/base/disk", "internal/base/fault"},
	"internal/volume/lease":               {"errs", "fsm", "internal/base/backoff", "internal/base/cgroup", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/lock", "internal/engine"},
	"internal/volume/lease/leasetest":     {"internal/volume/lease"},
	"internal/volume/remote":              {"api", "errs", "fsm", "internal/backup/store", "internal/base/backoff", "internal/base/fault", "internal/base/feature", "internal/base/loop", "internal/blob", "internal/propose", "internal/reconcile/placement", "internal/secret", "internal/secret/credential", "internal/volume/remote/layout", "internal/volume/snapshot"},
	"internal/volume/remote/layout":       {"fsm", "pki"},
	"internal/volume/snapshot":            {"errs", "internal/base/bytesize", "internal/base/disk", "internal/base/fault", "internal/blob", "internal/source", "internal/volume"},
	"internal/volume/snapshotter":         {"api", "errs", "fsm", "internal/base/backoff", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/iofunc", "internal/base/lock", "internal/base/loop", "internal/base/watchdog", "internal/blob", "internal/database/archiver", "internal/database/dump", "internal/database/replay", "internal/database/spool", "internal/database/wal", "internal/engine", "internal/peer", "internal/propose", "internal/secret", "internal/volume", "internal/volume/remote", "internal/volume/snapshot", "internal/volume/trash"},
	"internal/volume/transfer":            {"errs", "fsm", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/loop", "internal/blob", "internal/peer", "internal/volume"},
	"internal/volume/trash":               {"errs", "fsm", "internal/base/backoff", "internal/base/fault", "internal/base/feature", "internal/base/loop", "internal/engine", "internal/peer", "internal/propose", "inventory"},
	"inventory":                           {"fsm", "internal/base/disk"},
	"node":                                {"api", "client", "cluster", "errs", "fsm", "httpapi", "internal/agent", "internal/agent/sites", "internal/backup", "internal/backup/create", "internal/backup/project", "internal/backup/schedule", "internal/base/backoff", "internal/base/buildinfo", "internal/base/bytesize", "internal/base/cgroup", "internal/base/coalesce", "internal/base/deadline", "internal/base/disk", "internal/base/fault", "internal/base/feature", "internal/base/listen", "internal/base/loop", "internal/blob", "internal/blob/replicate", "internal/build", "internal/carotate", "internal/certs", "internal/config/nodeconf", "internal/dashboard", "internal/database/archiver", "internal/database/groups", "internal/database/wal", "internal/engine", "internal/engine/docker", "internal/engine/docker/daemon", "internal/engine/docker/images", "internal/engine/docker/volumes", "internal/engine/teardown", "internal/engine/transfer", "internal/errorrate", "internal/exec", "internal/fence", "internal/ingress", "internal/ingress/local", "internal/ingress/proxy", "internal/jobs", "internal/leader", "internal/logs", "internal/member", "internal/member/readiness", "internal/member/statecheck", "internal/mirror", "internal/monitor", "internal/monitor/loglevel", "internal/monitor/notify", "internal/monitor/profile", "internal/monitor/usage", "internal/network", "internal/peer", "internal/preview", "internal/reconcile", "internal/reconcile/placement", "internal/secret", "internal/secret/credential", "internal/source", "internal/static", "internal/upgrade", "internal/volume", "internal/volume/hostpath", "internal/volume/lease", "internal/volume/remote", "internal/volume/remote/layout", "internal/volume/snapshot", "internal/volume/snapshotter", "internal/volume/transfer", "internal/volume/trash", "inventory", "pki"},
	"pki":                                 {"errs", "internal/base/disk", "internal/base/fault"},
	"systemtest/harness":                  {"api", "client", "cluster", "errs", "fsm", "internal/base/backoff", "internal/base/loopback", "internal/base/scratch", "internal/base/testtier", "internal/engine/docker/dockertest", "internal/forge/forgetest", "internal/mirror/pgserver", "internal/mirror/postgrestest", "pki", "systemtest/released"},
	"systemtest/released":                 {"internal/base/buildinfo", "internal/base/testtier"},
	"systemtest/released/replay":          {"fsm"},
	"systemtest/soak/testdata/app":        {},
	"testdata":                            {},
	"testdata/canary":                     {},
	"testdata/gensite":                    {},

	"internal/database/failover/failovertest": {"fsm", "internal/database/failover"},

	// Programs that users could write: public packages only.
	"examples/compose":                   {},
	"examples/deploy":                    {"api", "client", "errs", "fsm"},
	"systemtest/testdata/programs/0.1.0": {"api", "client", "errs", "fsm", "inventory"},
	"systemtest/testdata/programs/0.2.0": {"api", "client", "errs", "fsm", "inventory"},
	"systemtest/testdata/programs/0.3.0": {"api", "client", "errs", "fsm"},
	"systemtest/testdata/commits":        {},
	"systemtest/testdata/shop":           {},
}

// importers maps a library's import path prefix to the only package that may import it. An empty value allows any
// package, "test" allows any test, and "dir/..." allows a directory and those below it.
var importers = map[string]string{
	"github.com/hashicorp/raft":                    "cluster",
	"github.com/hashicorp/raft-boltdb":             "cluster",
	"github.com/hashicorp/go-hclog":                "cluster",
	"go.etcd.io/bbolt":                             "cluster",
	"github.com/hashicorp/go-memdb":                "fsm",
	"github.com/hashicorp/golang-lru/v2":           "",
	"github.com/fxamacker/cbor":                    "fsm",
	"github.com/netresearch/go-cron":               "internal/jobs/cron",
	"github.com/oklog/ulid":                        "fsm",
	"github.com/docker/docker":                     "internal/engine/docker/...",
	"github.com/docker/go-connections":             "internal/engine/docker/...",
	"github.com/containerd/containerd/v2":          "internal/engine/docker/images",
	"github.com/containerd/errdefs":                "internal/engine/docker/...",
	"github.com/opencontainers":                    "internal/engine/buildkit",
	"github.com/opencontainers/runtime-spec":       "internal/engine/docker/apps",
	"github.com/moby/profiles/seccomp":             "internal/engine/docker/apps",
	"github.com/opencontainers/go-digest":          "",
	"github.com/coder/websocket":                   "internal/exec/stream",
	"github.com/gin-gonic/gin":                     "httpapi",
	"github.com/prometheus/client_golang":          "internal/monitor",
	"github.com/prometheus/common":                 "test",
	"github.com/prometheus/procfs":                 "internal/monitor/usage internal/volume/hostpath",
	"github.com/prometheus/client_model":           "test",
	"github.com/spf13":                             "cmd/...",
	"github.com/goccy/go-yaml":                     "internal/config",
	"github.com/compose-spec/compose-go":           "internal/config/compose",
	"go.yaml.in/yaml":                              "internal/config/compose",
	"github.com/compose-spec/compose-go/v2/dotenv": "internal/config",
	"github.com/sirupsen/logrus":                   "internal/config",
	"github.com/distribution/reference":            "internal/engine",
	"github.com/moby":                              "internal/engine/buildkit",
	"github.com/moby/patternmatcher":               "internal/source",
	"github.com/tonistiigi/fsutil":                 "internal/engine/buildkit",
	"github.com/containerd/platforms":              "internal/engine/buildkit",
	"google.golang.org/grpc":                       "internal/engine/buildkit",
	"google.golang.org/protobuf":                   "internal/engine/buildkit",
	"github.com/go-git":                            "internal/source",
	"golang.org/x/crypto":                          "internal/source",
	"github.com/pelletier/go-toml":                 "internal/ingress/rules internal/detect",
	"golang.org/x/crypto/bcrypt":                   "internal/ingress/rules",
	"golang.org/x/crypto/argon2":                   "internal/auth",
	"github.com/pquerna/otp":                       "internal/auth",
	"github.com/boombuler/barcode":                 "internal/auth",
	"github.com/coreos/go-oidc":                    "internal/auth/oidc",
	"golang.org/x/oauth2":                          "internal/auth/oidc",
	"github.com/oauth2-proxy/mockoidc":             "internal/auth/oidc/oidctest",
	"github.com/golang-jwt/jwt":                    "internal/auth/oidc/oidctest",
	"github.com/mholt/acmez":                       "internal/certs",
	"filippo.io/age":                               "internal/backup",
	"github.com/minio/minio-go":                    "internal/backup/store",
	"github.com/johannesboyne/gofakes3":            "systemtest/harness",
	"github.com/aws/aws-sdk-go-v2":                 "internal/certs",
	"github.com/smallstep/pkcs7":                   "internal/certs/certfile",
	"software.sslmate.com/src/go-pkcs12":           "internal/certs/certfile",
	"github.com/libdns":                            "internal/certs",
	"github.com/miekg/dns":                         "",
	"github.com/pires/go-proxyproto":               "internal/ingress",
	"github.com/nicholas-fedor/shoutrrr":           "internal/monitor/notify",
	"github.com/standard-webhooks":                 "internal/monitor/notify",
	"github.com/wneessen/go-mail":                  "internal/monitor/notify",
	"github.com/clipperhouse/displaywidth":         "cmd/internal/cli",
	"github.com/mattn/go-isatty":                   "cmd/internal/cli",
	"golang.org/x/term":                            "cmd/...",
	"github.com/klauspost/compress":                "internal/source",
	"github.com/klauspost/compress/gzip":           "", // source reads and writes archives; static compresses responses
	"github.com/klauspost/compress/zstd":           "",
	"github.com/klauspost/compress/s2":             "internal/volume",
	"github.com/andybalholm/brotli":                "internal/static",
	"github.com/ulikunitz/xz":                      "internal/source",
	"github.com/jackc/pgx":                         "internal/mirror systemtest/testdata/commits systemtest/soak/testdata/app internal/database/supervisor internal/database/archiver",
	"github.com/pressly/goose":                     "internal/mirror",
	"golang.org/x/net/idna":                        "internal/base/input",
	"golang.org/x/net/ipv4":                        "internal/network",
	"golang.org/x/net/http/httpguts":               "internal/ingress/proxy",
	"github.com/google/nftables":                   "internal/network/router",
	"github.com/vishvananda/netlink":               "internal/network/router internal/network/veth",
	"github.com/mdlayher/netlink":                  "internal/network/router",
	"golang.zx2c4.com/wireguard":                   "internal/network/router",
	"golang.org/x/net/html":                        "test",
	"golang.org/x/sys":                             "",
	"golang.org/x/text":                            "internal/static",
	"golang.org/x/text/unicode/norm":               "",
	"golang.org/x/text/unicode/rangetable":         "fsm",
	"golang.org/x/text/encoding":                   "internal/source",
	"github.com/anishathalye/porcupine":            "systemtest/harness",
	"github.com/chromedp":                          "systemtest/harness",
	"github.com/google/go-cmp":                     "test",
	"go.uber.org/goleak":                           "test",
	"golang.org/x/exp/apidiff":                     "test",
	"golang.org/x/tools/go/packages":               "test",
	"pgregory.net/rapid":                           "test",

	// Dockerfile parsing is shared by all engines.
	"github.com/moby/buildkit/frontend/dockerfile/parser":       "internal/engine",
	"github.com/moby/buildkit/frontend/dockerfile/instructions": "internal/engine",
}

var emptyNames = []string{"common", "helper", "helpers", "misc", "models", "pkg", "shared", "types", "util", "utils"}

type sourceFile struct {
	name, dir string // slash paths from the root of the tree
	test      bool
	syntax    *ast.File
}

func TestEveryImportFollowsTheArrows(t *testing.T) {
	files := parseTree(t)
	onlyTests := testOnlyPackages(files)
	for _, f := range files {
		allowed, known := arrows[f.dir]
		if !known && !onlyTests[f.dir] {
			t.Errorf("%s: package %s is not in the table of arrows: say there what it may import", f.name, f.dir)
			continue
		}
		for _, imported := range f.imports(t) {
			own, ours := strings.CutPrefix(imported, "kontiki/")
			switch {
			case ours && !f.test && !slices.Contains(allowed, own):
				t.Errorf("%s imports %s: package %s may import only %v", f.name, own, f.dir, allowed)
			case ours && own == "node" && !matches("cmd/... node", f.dir) && !onlyTests[f.dir]:
				t.Errorf("%s imports node: only cmd and system tests may", f.name)
			case !ours && isLibrary(imported):
				checkLibrary(t, f, imported)
			}
		}
	}
}

// TestLayers checks the rules that every row of arrows must follow. Tests may import more, except for node.
func TestLayers(t *testing.T) {
	onlyImporter := map[string]string{"node": "cmd/internal/server", "httpapi": "node", "internal/engine/docker/...": "node internal/engine/docker/..."}
	isBase := func(dir string) bool { return strings.HasPrefix(dir, "internal/base/") }
	for dir, imports := range arrows {
		for _, imported := range imports {
			for guarded, only := range onlyImporter {
				if matches(guarded, imported) && !matches(only, dir) && path.Base(imported) != "dockertest" {
					t.Errorf("%s must not import %s, only %s may: declare an interface in %[1]s and let node wire it", dir, imported, only)
				}
			}
			// This also keeps base from importing fsm indirectly.
			if (isBase(dir) || dir == "errs") && !isBase(imported) && imported != "errs" {
				t.Errorf("%s must not import %s: base packages may import only errs and each other", dir, imported)
			}
		}
	}
}

// matches reports whether dir is among the space-separated patterns.
func matches(patterns, dir string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		root, below := strings.CutSuffix(pattern, "/...")
		return dir == root || below && strings.HasPrefix(dir, root+"/")
	})
}

func checkLibrary(t *testing.T, f sourceFile, library string) {
	t.Helper()
	longest := "" // the longest matching prefix wins
	for prefix := range importers {
		if (library == prefix || strings.HasPrefix(library, prefix+"/")) && len(prefix) > len(longest) {
			longest = prefix
		}
	}
	importer := importers[longest]
	switch {
	case longest == "":
		t.Errorf("%s imports %s, which has no importer in the table: every library has exactly one", f.name, library)
	case !f.test && importer != "" && !matches(importer, f.dir): // tests may use any listed library
		t.Errorf("%s imports %s, which is for package %s", f.name, library, importer)
	}
}

func TestNoPackageHasAnEmptyName(t *testing.T) {
	for _, f := range parseTree(t) {
		for part := range strings.SplitSeq(f.dir, "/") {
			if slices.Contains(emptyNames, part) {
				t.Errorf("%s: a folder called %q says nothing; name it for what it is about", f.name, part)
			}
		}
	}
}

// parseTree returns every Go file of the module, including packages below testdata.
func parseTree(t *testing.T) []sourceFile {
	t.Helper()
	files, err := parsedTree()
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var parsedTree = sync.OnceValues(func() ([]sourceFile, error) {
	var files []sourceFile
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		f := sourceFile{name: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go")}
		f.syntax, err = parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		files = append(files, f)
		return err
	})
	return files, err
})

// testOnlyPackages returns the directories that contain only test files. These are system tests, which may import any
// package of the module.
func testOnlyPackages(files []sourceFile) map[string]bool {
	only := map[string]bool{}
	for _, f := range files {
		previous, seen := only[f.dir]
		only[f.dir] = f.test && (previous || !seen)
	}
	return only
}

func (f sourceFile) imports(t *testing.T) []string {
	t.Helper()
	paths := make([]string, len(f.syntax.Imports))
	for i, spec := range f.syntax.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		paths[i] = p
	}
	return paths
}

// isLibrary reports whether the path is of a third-party module: its first element has a dot.
func isLibrary(importPath string) bool {
	first, _, _ := strings.Cut(importPath, "/")
	return strings.Contains(first, ".")
}
