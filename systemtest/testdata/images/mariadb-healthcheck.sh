for check; do
	case $check in
	--connect) query="SELECT 1" ;;
	--innodb_initialized) query="SELECT count(*) FROM information_schema.engines WHERE engine = 'InnoDB' AND support IN ('YES', 'DEFAULT')" ;;
	*) exit 1 ;;
	esac
	[ "$(mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf -NBe "$query")" = 1 ] || exit 1
done
