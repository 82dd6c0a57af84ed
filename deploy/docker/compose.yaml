# Three nodes of the shop on one machine. README.md has the steps.

# Containers and volumes are named after this. The default is the name of this folder, which other programs have too.
name: shop

x-node: &node
  image: shop
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  secrets:
    - secret
    - archive.keys
    - tokens
    - api.tokens
    - admin.token
    #https - ca.pem
    #https - node.pem
    #https - node.key
  healthcheck:
    test: [CMD, curl, --fail, --silent, "http://127.0.0.1:9001/readyz"]
    interval: 2s
    start_period: 60s

x-settings: &settings
  CASTY_CLUSTER_NAME: shop
  CASTY_BIND: 0.0.0.0:8001
  CASTY_SEEDS: node-1:8001,node-2:8001,node-3:8001
  CASTY_EXPECTED_SIZE: "3"
  CASTY_JOIN_ONLY: ${SHOP_JOIN_ONLY:-false}
  CASTY_DATA_DIR: /var/lib/shop
  CASTY_MEMORY_BUDGET: 128MiB
  CASTY_SECRET_FILE: /run/secrets/secret
  # The nodes share this volume. It outlives the machine only if you put it on other storage.
  CASTY_ARCHIVE: /mnt/archive/shop
  CASTY_ARCHIVE_KEYS_FILE: /run/secrets/archive.keys
  CASTY_HTTP_API: 0.0.0.0:8080
  CASTY_HTTP_ADMIN: 0.0.0.0:9001
  CASTY_HTTP_TOKENS_FILE: /run/secrets/tokens
  CASTY_HTTP_BACKUP_DIR: /var/backups/shop
  CASTY_HTTP_BACKUP_KEEP: "7"
  CASTY_SHOP_TOKENS_FILE: /run/secrets/api.tokens
  #https CASTY_TLS_CA_FILE: /run/secrets/ca.pem
  #https CASTY_TLS_CERT_FILE: /run/secrets/node.pem
  #https CASTY_TLS_KEY_FILE: /run/secrets/node.key
  #https CASTY_HTTP_CERT_FILE: /run/secrets/node.pem
  #https CASTY_HTTP_KEY_FILE: /run/secrets/node.key
  # For `docker compose exec node-1 casty status`, and for the health check.
  CASTY_URL: http://127.0.0.1:9001
  CASTY_TOKEN_FILE: /run/secrets/admin.token
  #https CASTY_CA_FILE: /run/secrets/ca.pem
  #https CURL_CA_BUNDLE: /run/secrets/ca.pem

# No node depends on another, because none is ready before all three have started.
services:
  node-1:
    <<: *node
    environment: { <<: *settings, CASTY_NODE_ID: node-1, CASTY_ADVERTISE: "node-1:8001" }
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:9001:9001"]
    volumes: ["data-1:/var/lib/shop", "backups-1:/var/backups/shop", "archive:/mnt/archive/shop"]
  node-2:
    <<: *node
    environment: { <<: *settings, CASTY_NODE_ID: node-2, CASTY_ADVERTISE: "node-2:8001" }
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:9002:9001"]
    volumes: ["data-2:/var/lib/shop", "backups-2:/var/backups/shop", "archive:/mnt/archive/shop"]
  node-3:
    <<: *node
    environment: { <<: *settings, CASTY_NODE_ID: node-3, CASTY_ADVERTISE: "node-3:8001" }
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:9003:9001"]
    volumes: ["data-3:/var/lib/shop", "backups-3:/var/backups/shop", "archive:/mnt/archive/shop"]
  node-4:
    <<: *node
    profiles: [node-4]
    environment: { <<: *settings, CASTY_NODE_ID: node-4, CASTY_ADVERTISE: "node-4:8001", CASTY_JOIN_ONLY: "true" }
    ports: ["127.0.0.1:8084:8080", "127.0.0.1:9004:9001"]
    volumes: ["data-4:/var/lib/shop", "backups-4:/var/backups/shop", "archive:/mnt/archive/shop"]

  # `docker compose run --rm backup` downloads and verifies a backup.
  backup:
    image: shop
    profiles: [backup]
    command: [casty, backup, --into, /mnt/backups/shop, --keep, "14"]
    read_only: true
    cap_drop: [ALL]
    secrets:
      - backup.token
      #https - ca.pem
    environment:
      CASTY_URL: http://node-1:9001,http://node-2:9001,http://node-3:9001
      CASTY_TOKEN_FILE: /run/secrets/backup.token
      #https CASTY_CA_FILE: /run/secrets/ca.pem
    volumes:
      # While the storage is not mounted, the folder is missing, and the backup fails.
      - { type: bind, source: /mnt/backups/shop, target: /mnt/backups/shop, bind: { create_host_path: false } }

volumes: { data-1: {}, data-2: {}, data-3: {}, data-4: {}, backups-1: {}, backups-2: {}, backups-3: {}, backups-4: {}, archive: {} }

secrets:
  secret: { file: ../secrets/secret }
  archive.keys: { file: ../secrets/archive.keys }
  tokens: { file: ../secrets/tokens }
  api.tokens: { file: ../secrets/api.tokens }
  admin.token: { file: ../secrets/admin.token }
  backup.token: { file: ../secrets/backup.token }
  #https ca.pem: { file: ../secrets/ca.pem }
  #https node.pem: { file: ../secrets/node.pem }
  #https node.key: { file: ../secrets/node.key }
