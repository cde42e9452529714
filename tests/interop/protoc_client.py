"""A client and a server of the API in Python, generated from the .proto files; see protoc.sh."""

from concurrent import futures

import grpc
from quorate.v1 import api_pb2 as api
from quorate.v1 import api_pb2_grpc as services
from quorate.v1 import link_pb2 as link


class Coordinator(services.QuorateServicer):
    """Echoes the request."""

    def Submit(self, request, context):
        return api.RequestStatus(signed_intent=request.signed_intent, state=api.REQUEST_STATE_ANNOUNCED)

    def WatchRequest(self, request, context):
        for state in (api.REQUEST_STATE_SIGNING, api.REQUEST_STATE_RELEASED):
            yield api.RequestStatus(request_id=request.request_id, state=state, timings_us={"sign": 7})


class Operators(services.OperatorServicer):
    """The calls that have the same name as their request message."""

    def ImportMessage(self, request, context):
        assert isinstance(request, link.ImportMessage)
        return api.ImportPassed()

    def InstallPolicy(self, request, context):
        assert isinstance(request, link.InstallPolicy)
        return api.PolicyInfo(version=3)


server = grpc.server(futures.ThreadPoolExecutor(max_workers=2))
services.add_QuorateServicer_to_server(Coordinator(), server)
services.add_OperatorServicer_to_server(Operators(), server)
port = server.add_insecure_port("127.0.0.1:0")
server.start()
with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
    client, operator = services.QuorateStub(channel), services.OperatorStub(channel)
    status = client.Submit(api.SubmitRequest(signed_intent=b"\x01\xff"), timeout=10)
    assert status.signed_intent == b"\x01\xff" and status.state == api.REQUEST_STATE_ANNOUNCED, status
    watched = list(client.WatchRequest(api.RequestQuery(request_id=b"id"), timeout=10))
    assert [one.state for one in watched] == [api.REQUEST_STATE_SIGNING, api.REQUEST_STATE_RELEASED], watched
    assert watched[0].timings_us["sign"] == 7
    operator.ImportMessage(link.ImportMessage(), timeout=10)
    assert operator.InstallPolicy(link.InstallPolicy(), timeout=10).version == 3
server.stop(None)
calls = sum(len(service.methods) for file in (api, link) for service in file.DESCRIPTOR.services_by_name.values())
print(f"protoc: {calls} calls generated, a Python client works")
