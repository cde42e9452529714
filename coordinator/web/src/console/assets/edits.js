// The actions of the forms that change the policy.
export {};
