package containers

import (
	"path"
	"slices"
	"strings"
)

// dataMarkers are the patterns of files that show a server's data directory, relative to that directory.
var dataMarkers = []string{
	"global/pg_control",                // PostgreSQL
	"ibdata1",                          // MySQL and MariaDB
	"WiredTiger.wt",                    // MongoDB
	"appendonly.aof.manifest",          // Redis and Valkey
	"*/streams/*/meta.inf",             // NATS JetStream
	"_state/write.lock",                // Elasticsearch and OpenSearch
	"recovery-point-offset-checkpoint", // Kafka
	"member/snap/db",                   // etcd
	".minio.sys/format.json",           // MinIO
	"raft_state.json",                  // Qdrant
	"tasks/data.mdb",                   // Meilisearch
	"msg_stores/vhosts/*/.vhost",       // RabbitMQ
}

// dataDirectory returns the data directory that a file marks.
func dataDirectory(name string) (dir string, ok bool) {
	for _, marker := range dataMarkers {
		if path.Base(marker) != path.Base(name) {
			continue
		}
		dir = name
		for range strings.Count(marker, "/") + 1 {
			dir = path.Dir(dir)
		}
		if ok, _ = path.Match(marker, strings.TrimPrefix(name[len(dir):], "/")); ok { // the patterns are valid
			return dir, true
		}
	}
	return "", false
}

// temporaryStores are the directories in which NATS and Kafka keep their data by default.
var temporaryStores = []string{"/tmp/nats/jetstream", "/tmp/kafka-logs", "/tmp/kraft-combined-logs"}

func inTemporaryStore(name string) bool {
	return slices.ContainsFunc(temporaryStores, func(dir string) bool { return within(name, dir) })
}
