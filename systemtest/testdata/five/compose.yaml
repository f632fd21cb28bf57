# The application of TestBenchCompose*. A response from web requires api, db and cache.
services:
  web:
    image: ${IMAGE}
    environment: {VERSION: "${VERSION}", UPSTREAMS: "api:8080"}
    ports: ["80:8080"]
    depends_on: [api]
  api:
    image: ${IMAGE}
    environment: {UPSTREAMS: "db:8080 cache:8080"}
    depends_on: [db, cache]
  worker:
    image: ${IMAGE}
    depends_on: [db, cache]
  cache:
    image: ${IMAGE}
  db:
    image: ${IMAGE}
    volumes: ["data:/data"]

volumes:
  data:
