x-app: &app
  build: .
  environment:
    DATABASE_ADDR: db:5432
  depends_on:
    migrate: {condition: service_completed_successfully}

services:
  web:
    <<: *app
    command: [web, "${CURRENCY}"]
    pre_start: [{command: [record]}]
    secrets: [api_key]
    ports: ["80:8080"]
    deploy: {replicas: 2}
    x-kontiki:
      routes: [{host: tls.shop.example, port: 8443, passthrough: true}]
  worker:
    <<: *app
    command: [worker]
  migrate:
    <<: *app
    command: [migrate]
    volumes: [./migrations:/migrations:ro]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: ${POSTGRES_IMAGE:?}
    environment:
      DATABASE_ADDR: 127.0.0.1:5432
    volumes:
      - data:/var/lib/postgresql/data
      - ./shop:/shop:ro
    healthcheck:
      test: [CMD, /shop, ping]

volumes:
  data:

secrets:
  api_key: {environment: API_KEY}
