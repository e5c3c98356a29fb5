"""Uses the generated Python client, as TestGeneratedClients describes."""

import sys

from openapi_client import (
    AcquireRequest,
    ApiClient,
    ApiException,
    Configuration,
    DefaultApi,
    Duration,
    ReleaseRequest,
    RenewRequest,
    RenewRequestToken,
)

url, key = sys.argv[1:]
api = DefaultApi(ApiClient(Configuration(host=url)))

grant = api.acquire(AcquireRequest(key=key))
print("acquired", grant.lease_ms)
token = RenewRequestToken(grant.token)

renewal = api.renew(RenewRequest(key=key, token=token, lease=Duration("1m")))
print("renewed", renewal.lease_ms)

acquire = AcquireRequest(key=key, wait=Duration(0), lease=Duration(90.5))
try:
    api.acquire(acquire)
except ApiException as error:
    print("refused", error.status)

api.release(ReleaseRequest(key=key, token=token))

grant = api.acquire(acquire)
print("acquired", grant.lease_ms)

api.release(ReleaseRequest(key=key, token=RenewRequestToken(grant.token), delay=Duration("1m")))
print("released", str(api.holders(key).holders[0].released).lower())
