//! Restrictions, for gRPC and HTTP. Any admitted caller may submit one; its signatures authorise
//! it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_proto::{
    convert::records::record_names,
    v1::{self, Failure, restrictions_server::Restrictions},
};
use tonic::{Request, Response, Status};

use super::{Api, Calls, LIST_BYTES};

impl Calls {
    pub fn restrict(
        &self,
        signed: v1::InstallPolicy,
    ) -> BoxFuture<'_, Result<v1::RestrictionAdded, Failure>> {
        Box::pin(async move {
            let governance = Arc::clone(&self.api.engine.governance);
            let call = async move { governance.restrict(signed).await };
            self.api.run_to_completion(call).await
        })
    }
}

#[tonic::async_trait]
impl Restrictions for Api {
    async fn add_restriction(
        &self,
        request: Request<v1::InstallPolicy>,
    ) -> Result<Response<v1::RestrictionAdded>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.restrict(request.into_inner()).await?))
    }

    async fn list_restrictions(
        &self,
        request: Request<v1::RecordsQuery>,
    ) -> Result<Response<v1::RestrictionList>, Status> {
        self.admit_caller(request.extensions())?;
        let have = record_names(request.get_ref()).map_err(Failure::from)?.into_iter().collect();
        let restrictions = self.engine.governance.restrictions(&have, LIST_BYTES);
        Ok(Response::new(v1::RestrictionList { restrictions }))
    }
}
