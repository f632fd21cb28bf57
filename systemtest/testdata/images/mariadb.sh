set -e
case $1 in -*) set -- mariadbd "$@" ;; esac
[ "$1" = mariadbd ] || exec "$@"

for name in ROOT_PASSWORD DATABASE USER PASSWORD; do
	for variable in "MYSQL_$name" "MARIADB_$name"; do
		if value=$(printenv "$variable") || { file=$(printenv "${variable}_FILE") && value=$(cat "$file"); }; then
			export "MARIADB_$name=$value"
			unset "${variable}_FILE"
		fi
	done
done

data=/var/lib/mysql
if [ "$(id -u)" = 0 ]; then
	printf '%s\n' '[mariadbd]' "datadir=$data" skip-name-resolve character-set-server=utf8mb4 >/etc/mysql/my.cnf
	mkdir -p $data /run/mysqld
	chown -R mysql:mysql $data /run/mysqld
	exec setpriv --reuid mysql --regid mysql --clear-groups "$0" "$@"
fi

random() { od -An -N16 -tx1 /dev/urandom | tr -d ' '; }
quote() { printf "'%s'" "$(printf %s "$1" | sed "s/['\\\\]/&&/g")"; }

# As in the official image, root needs its password on the socket too, and the variables apply only to a new database.
if [ ! -d $data/mysql ]; then
	[ -z "$MARIADB_RANDOM_ROOT_PASSWORD" ] || MARIADB_ROOT_PASSWORD=$(random)
	[ -n "$MARIADB_ALLOW_EMPTY_ROOT_PASSWORD" ] || : "${MARIADB_ROOT_PASSWORD:?is required for a new database}"
	mariadb-install-db --datadir=$data --force --skip-name-resolve --skip-test-db --auth-root-authentication-method=normal
	probe=$(random)
	(umask 077 && printf '%s\n' '[mariadb-client]' user=healthcheck "password=$probe" protocol=tcp >$data/.my-healthcheck.cnf)
	{
		echo "FLUSH PRIVILEGES;"
		echo "DROP USER IF EXISTS root@'127.0.0.1', root@'::1';"
		for host in localhost "${MARIADB_ROOT_HOST:-%}"; do
			echo "GRANT ALL ON *.* TO root@'$host' IDENTIFIED BY $(quote "$MARIADB_ROOT_PASSWORD") WITH GRANT OPTION;"
		done
		for host in localhost 127.0.0.1 ::1; do echo "CREATE USER healthcheck@'$host' IDENTIFIED BY '$probe';"; done
		[ -z "$MARIADB_DATABASE" ] || echo "CREATE DATABASE \`$MARIADB_DATABASE\`;"
		[ -z "$MARIADB_USER" ] || echo "GRANT ALL ON \`$MARIADB_DATABASE\`.* TO '$MARIADB_USER'@'%' IDENTIFIED BY $(quote "$MARIADB_PASSWORD");"
	} | mariadbd --bootstrap
fi
exec "$@"
