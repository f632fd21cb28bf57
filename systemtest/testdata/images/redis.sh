set -e
case $1 in -* | *.conf) set -- redis-server "$@" ;; esac
[ "$1" = redis-server ] || exec "$@" # as in the official image, other commands keep running as root
if [ "$(id -u)" = 0 ]; then
	[ -e appendonly.aof ] || chown -R redis . # Redis 8 skips a directory with unexpected files
	exec setpriv --reuid redis --regid redis --clear-groups "$0" "$@"
fi
exec "$@" --protected-mode no # the official image is compiled with this default
