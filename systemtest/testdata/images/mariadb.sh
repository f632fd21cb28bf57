set -e
install -d -o mariadb -g mariadb /var/lib/mysql /run/mysqld
if [ ! -d /var/lib/mysql/mysql ]; then
	mariadb-install-db --no-defaults --user=mariadb --datadir=/var/lib/mysql --force --skip-name-resolve --skip-test-db
	mariadbd --no-defaults --user=mariadb --datadir=/var/lib/mysql --bootstrap <<SQL
FLUSH PRIVILEGES;
CREATE DATABASE $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
SQL
fi
exec "$@" --no-defaults --user=mariadb --datadir=/var/lib/mysql --skip-name-resolve
