package containers

import (
	"slices"
	"testing"
)

func TestEachDataDirectoryIsFoundOnce(t *testing.T) {
	for want, written := range map[string][]string{
		"/srv/pg":                          {"/srv/pg/base/1", "/srv/pg/global/pg_control"},
		"/tmp/nats/jetstream":              {"/tmp/nats/jetstream/$G/streams/A/meta.inf", "/tmp/nats/jetstream/$G/streams/A/obs/C/meta.inf", "/tmp/nats/jetstream/$G/streams/B/meta.inf"},
		"/usr/share/elasticsearch/data":    {"/usr/share/elasticsearch/data/_state/write.lock", "/usr/share/elasticsearch/data/indices/x/0/index/write.lock"},
		"/default.etcd":                    {"/default.etcd/member/snap/db"},
		"/var/lib/rabbitmq/mnesia/rabbit@": {"/var/lib/rabbitmq/mnesia/rabbit@/msg_stores/vhosts/628W/.vhost"},
		"/ibdata1":                         {"/ibdata1"}, // never the whole file system
		"/data/appendonly.aof":             {"/data/appendonly.aof"},
	} {
		if servers, _ := databaseCandidates(written); len(servers) != 1 || databaseParts(servers[0])[0] != want {
			t.Errorf("found %q, want one file of %s", servers, want)
		}
	}
	others := []string{"/app/meta.inf", "/db", "/snap/db", "/app/format.json", "/app/index/write.lock", "/pg_control"}
	if servers, suspects := databaseCandidates(others); len(slices.Concat(servers, suspects)) > 0 {
		t.Errorf("found %q and %q among other files", servers, suspects)
	}
}
