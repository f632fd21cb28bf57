services:
  postgres:
    image: kontiki-systemtest/postgres
    environment:
      POSTGRES_USER: ledger
      POSTGRES_PASSWORD: hunter2
      POSTGRES_DB: ledger

  mariadb:
    image: kontiki-systemtest/mariadb
    environment:
      MARIADB_DATABASE: ledger
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
      MARIADB_USER: ledger
      MARIADB_PASSWORD: hunter2

  sqlite:
    image: kontiki-systemtest/django
    command: [sleep, infinity]
    init: true
    volumes:
      - sqlite:/data
      - ./sql.py:/sql.py:ro

volumes:
  sqlite:
