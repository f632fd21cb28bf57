set -e
printf 'extension=%s\n' ctype fileinfo iconv mysqlnd mysqli >/etc/php/8.2/fpm/php.ini
echo zend_extension=opcache >>/etc/php/8.2/fpm/php.ini
cat >/etc/php/8.2/fpm/php-fpm.conf <<'INI'
[global]
daemonize = no
error_log = /proc/self/fd/2
[www]
user = www-data
listen = 9000
pm = static
pm.max_children = 3
clear_env = no
catch_workers_output = yes
INI
if [ ! -e wp-config.php ]; then
	rm -f /usr/share/wordpress/.htaccess /usr/share/wordpress/wp-config.php /usr/share/wordpress/wp-includes/certificates/ca-bundle.crt
	cp -RL /usr/share/wordpress/. .
	chown -R www-data:www-data wp-content 2>/dev/null || true # read-only mounts keep their owner
	cat >wp-config.php <<'PHP'
<?php
foreach (['HOST', 'NAME', 'USER', 'PASSWORD'] as $name) {
	define("DB_$name", getenv("WORDPRESS_DB_$name"));
}
$table_prefix = 'wp_';
eval(getenv('WORDPRESS_CONFIG_EXTRA'));
require_once ABSPATH . 'wp-settings.php';
PHP
fi
exec "$@"
