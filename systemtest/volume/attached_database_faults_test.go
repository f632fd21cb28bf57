//go:build faults

package volume

import "testing"

func TestAttachedMariaDB(t *testing.T) {
	testAttachedDatabase(t, attachedEngine{engine: "mariadb", image: "mariadb:11.4-noble", service: "db",
		client:  `password=${DATABASE_URL#mysql://app:}; MYSQL_PWD=${password%@*} exec mariadb -h db -u app -N -e "$1" app`,
		migrate: "CREATE TABLE IF NOT EXISTS counter AS SELECT 0 AS n", increment: "UPDATE counter SET n = n + 1", read: "SELECT n FROM counter",
		privileged: "CREATE USER other"})
}

func TestAttachedRedis(t *testing.T) {
	testAttachedDatabase(t, attachedEngine{engine: "redis", image: "redis:7.4-bookworm", service: "redis",
		client:  `exec redis-cli -e --no-auth-warning -u "$REDIS_URL" $1`,
		migrate: "SETNX counter 0", increment: "INCR counter", read: "GET counter"})
}
