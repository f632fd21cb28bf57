set -e
case $1 in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"
case " $* " in *" --version "* | *" -V "* | *" --help "*) exec "$@" ;; esac

for name in POSTGRES_USER POSTGRES_PASSWORD POSTGRES_DB; do
	if file=$(printenv "${name}_FILE"); then
		export "$name=$(cat "$file")"
		unset "${name}_FILE"
	fi
done
export POSTGRES_USER="${POSTGRES_USER:-postgres}"
export POSTGRES_DB="${POSTGRES_DB:-$POSTGRES_USER}"

mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
if [ "$(id -u)" = 0 ]; then
	chown -R postgres "$PGDATA" /var/run/postgresql
	exec setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi

# As in the official image, an interrupted initialization is not repeated, local connections need no password, and the
# temporary server listens only on its socket.
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	method=${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}
	[ "$method" = trust ] || : "${POSTGRES_PASSWORD:?is required for a new database}"
	echo "${POSTGRES_PASSWORD:-none}" >/tmp/password
	eval "initdb --username \"\$POSTGRES_USER\" --pwfile /tmp/password $POSTGRES_INITDB_ARGS"
	rm /tmp/password
	echo "host all all all $method" >>"$PGDATA/pg_hba.conf"
	options=$(shift; for word; do printf "'%s' " "$(printf %s "$word" | sed "s/'/'\\\\''/g")"; done)
	pg_ctl --wait --options "$options -c listen_addresses= -p 5432" start
	[ "$POSTGRES_DB" = postgres ] || createdb --username "$POSTGRES_USER" "$POSTGRES_DB"
	for file in /docker-entrypoint-initdb.d/*; do
		case $file in
		*.sql) psql -X -v ON_ERROR_STOP=1 --username "$POSTGRES_USER" --file "$file" "$POSTGRES_DB" ;;
		*.sh) sh "$file" ;;
		esac
	done
	pg_ctl --wait --mode fast stop
fi
exec "$@"
