services:
  nginx:
    image: kontiki-systemtest/nginx
    restart: always
    ports:
      - "80:80"
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - wordpress:/var/www/html:ro
    depends_on:
      - wordpress

  wordpress:
    image: kontiki-systemtest/wordpress
    restart: always
    environment:
      WORDPRESS_DB_HOST: db:3306
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD}
      WORDPRESS_CONFIG_EXTRA: |
        define('WP_HTTP_BLOCK_EXTERNAL', true);
        define('DISABLE_WP_CRON', true);
        define('WP_DEFAULT_THEME', 'twentytwentyone');
    volumes:
      - wordpress:/var/www/html
      - ./mu-plugins:/var/www/html/wp-content/mu-plugins:ro
    depends_on:
      db:
        condition: service_healthy

  db:
    image: kontiki-systemtest/mariadb
    restart: always
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${DB_PASSWORD}
    volumes:
      - ./db_data:/var/lib/mysql
    healthcheck:
      test: mariadb-admin ping --protocol tcp --user "$$MARIADB_USER" --password="$$MARIADB_PASSWORD"
      interval: 10s
      start_period: 1m

volumes:
  wordpress:
