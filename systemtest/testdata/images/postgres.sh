set -e
run="setpriv --reuid postgres --regid postgres --clear-groups"
install -d -m 700 -o postgres -g postgres "$PGDATA" /var/run/postgresql
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	echo "$POSTGRES_PASSWORD" >/tmp/password
	$run initdb --encoding UTF8 --username "$POSTGRES_USER" --pwfile /tmp/password --auth-local trust --auth-host scram-sha-256
	echo "CREATE DATABASE $POSTGRES_DB" | $run postgres --single postgres
	echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec $run "$@" -c 'listen_addresses=*'
