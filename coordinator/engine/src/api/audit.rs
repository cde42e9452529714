//! The gRPC service `Audit`: the cluster's audit logs, and their entries about a request.

use quorate_proto::{
    convert::{MAX_PROVED_REQUESTS, at_most},
    v1::{self, Failure, audit_server::Audit},
};
use tonic::{Request, Response, Status};

use super::{Api, quorate::request_id};

#[tonic::async_trait]
impl Audit for Api {
    async fn list_logs(
        &self,
        request: Request<v1::LogsQuery>,
    ) -> Result<Response<v1::LogList>, Status> {
        self.admit_caller(request.extensions())?;
        let logs = self.engine.audit.logs();
        Ok(Response::new(v1::LogList { logs }))
    }

    async fn prove_request(
        &self,
        request: Request<v1::RequestQuery>,
    ) -> Result<Response<v1::RequestProof>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = request_id(&request.into_inner().request_id)?;
        let proof = self.engine.audit.prove(id, |intent| calls.signatures.allows_request(intent));
        Ok(Response::new(proof.await?))
    }

    async fn prove_shares(
        &self,
        request: Request<v1::SharesQuery>,
    ) -> Result<Response<v1::RequestProof>, Status> {
        self.admit_caller(request.extensions())?;
        let ids = request.into_inner().request_ids;
        if ids.is_empty() {
            return Ok(Response::new(v1::RequestProof::default()));
        }
        for id in at_most("request_ids", &ids, MAX_PROVED_REQUESTS).map_err(Failure::from)? {
            request_id(id)?;
        }
        Ok(Response::new(self.engine.audit.prove_shares(ids).await))
    }
}
