//! The gRPC service `Fitness`, and the console's verdict.

use futures_util::future::BoxFuture;
use prost::bytes::Bytes;
use quorate_proto::{
    v1::{FitnessEvidence, FitnessQuery, fitness_server::Fitness},
    verdict::Assessment,
};
use tonic::{Request, Response, Status};

use super::{Api, Calls};

impl Calls {
    /// Decides whether the cluster is fit for funds. The coordinator asks the nodes itself, so it
    /// needs no challenge.
    pub fn fitness(&self) -> BoxFuture<'_, Assessment> {
        Box::pin(async move {
            let engine = &self.api.engine;
            let evidence = engine.supervisor.fitness_evidence(Bytes::new()).await;
            Assessment::new(&engine.cluster, None, &[], &evidence)
        })
    }
}

#[tonic::async_trait]
impl Fitness for Api {
    async fn get_fitness_evidence(
        &self,
        request: Request<FitnessQuery>,
    ) -> Result<Response<FitnessEvidence>, Status> {
        self.admit_caller(request.extensions())?;
        let challenge = request.into_inner().challenge;
        Ok(Response::new(self.engine.supervisor.fitness_evidence(challenge).await))
    }
}
