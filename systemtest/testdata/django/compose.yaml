x-app: &app
  build: .
  restart: unless-stopped
  environment:
    DATABASE_PASSWORD: ${POSTGRES_PASSWORD:?}
    CELERY_BROKER_URL: redis://redis:6379/0
  depends_on:
    migrate:
      condition: service_completed_successfully
    redis:
      condition: service_healthy

services:
  web:
    <<: *app
    command: gunicorn shop.wsgi --bind 0.0.0.0:8000 --workers 2
    ports:
      - "8000:8000"
    deploy:
      replicas: 2 # one replica is unreachable while its node is down

  worker:
    <<: *app
    command: celery --app shop.tasks worker --concurrency 1
    deploy:
      placement:
        constraints: [node.labels.disk != ssd]

  migrate:
    <<: *app
    command: python3 -m django migrate --noinput
    restart: "no"
    depends_on:
      db:
        condition: service_healthy

  db:
    image: kontiki-systemtest/postgres
    restart: unless-stopped
    environment:
      POSTGRES_DB: shop
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    volumes:
      - postgres_data:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD-SHELL", "pg_isready -U $$POSTGRES_USER"]
      interval: 10s
      timeout: 5s
      retries: 5
      start_period: 1m
    deploy: &ssd
      placement:
        constraints: [node.labels.disk == ssd]

  redis:
    image: kontiki-systemtest/redis
    restart: unless-stopped
    command: redis-server --appendonly yes
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 10s
    deploy: *ssd

volumes:
  postgres_data:
