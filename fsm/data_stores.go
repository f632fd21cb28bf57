package fsm

import "regexp"

// dataStoreImage matches the names of images that store data, and that RunsDatabase does not cover. Apply must not depend on it, so
// names can be added without a new level.
var dataStoreImage = regexp.MustCompile(`^(arangodb|cassandra|clickhouse(-server)?|cockroach|couchdb|elasticsearch|etcd|forgejo|gitea|influxdb|(cp-)?kafka|loki|` +
	`meilisearch|minio|nats|neo4j|openbao|opensearch|prometheus|qdrant|rabbitmq|redpanda|scylla|typesense|vault|victoria-metrics|zookeeper)$`)

// RunsDataStore reports whether the workload runs a known message broker, search engine or other data store that is not a database
// in the sense of RunsDatabase. It need not have a volume.
func (d *Deployment) RunsDataStore() bool {
	if d.Source.Image == nil || d.OneShot || d.IsJob() {
		return false
	}
	name, _ := splitImage(d.Source.Image.Reference)
	return dataStoreImage.MatchString(name)
}

// ManagesData reports whether the workload is a database, or a data store with a volume. Such a server may take long to recover its files
// after a crash, and a newer image may convert them.
func (d *Deployment) ManagesData() bool {
	return d.RunsDatabase() || d.RunsDataStore() && d.HasVolumes()
}
