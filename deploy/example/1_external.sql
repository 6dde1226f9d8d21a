-- A vendor's feed of orders. To deploy it, see docs/how-to/deploy-from-git.md.

-- Objects outside a database have the environment in their names.
CREATE OR ALTER CONNECTION store_${env} STORAGE_TYPE = 's3' ENDPOINT_URL = '${endpoint}'
    REGION = 'us-east-1' ACCESS_KEY_ID = '${key_id}' SECRET_ACCESS_KEY = '${key}';

CREATE OR ALTER STAGE vendor_${env} URL = 's3://${bucket}/${env}/'
    CONNECTION = (CONNECTION_NAME = 'store_${env}')
    FILE_FORMAT = (TYPE = CSV);
