"""Temporary failures and unusual responses of the services that issue the machine's credentials."""

import json

import pytest

from operations import test_clouds
from support.mocks.cloud_mocks import OTHER_ROLE, error

moto, azurite, cloud = test_clouds.moto, test_clouds.azurite, test_clouds.cloud


@pytest.mark.parametrize(
    ("cloud", "failure"),
    [
        ("irsa", error(400, "IDPCommunicationError")),
        ("pod identity", (400, {}, b"ThrottlingException: rate exceeded")),
        ("managed identity", (410, {}, b"")),
        ("aks", (400, {}, b'{"error": "temporarily_unavailable"}')),
        ("gke", (429, {}, b"")),
    ],
    indirect=["cloud"],
)
def test_a_temporary_failure_is_retried_and_a_lifetime_may_be_a_string(cloud, failure):
    def respond(request):
        status, headers, body = failures.pop() if failures else cloud.tokens(request)
        if b"access_token" in body:
            body = json.dumps({"access_token": json.loads(body)["access_token"], "expires_in": "3599"}).encode()
        return status, headers, body

    failures, cloud.token_service.respond = [failure], respond
    code, checks = cloud.doctor()
    assert code == 0 and not failures, checks


@test_clouds.machines("pod identity")
def test_a_denied_role_names_the_permission_that_sts_names(cloud):
    denial = error(403, "AccessDenied", "issued-session is not authorized to perform: sts:TagSession on resource")
    cloud.token_service.respond = lambda request: denial if b"AssumeRole" in request.body else cloud.tokens(request)
    report = str(cloud.doctor(f"--warehouse-option=role_arn={OTHER_ROLE}"))
    assert "must allow sts:TagSession" in report and "disableSessionTags" in report, report
    assert "is not authorized" in report and "issued-session" not in report, report
