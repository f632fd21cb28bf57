set -e
chown redis:redis /data
exec setpriv --reuid redis --regid redis --clear-groups "$@" --protected-mode no
